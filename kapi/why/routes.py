"""Why an Ingress, a Gateway or one of its routes serves no requests."""

from collections.abc import Iterable, Iterator

from kapi.history.changes import Ref
from kapi.why import backends, machine, services
from kapi.why.findings import Finding, Findings, ago, apply_command, events_of, listed
from kapi.why.inquiry import Inquiry
from kcore.contracts.balancer import entries_of, printed
from kcore.contracts.ingress import (
    CONTROLLER,
    DEFAULT_MARK,
    GATEWAYCLASSES,
    GATEWAYS,
    GROUP,
    INGRESSCLASSES,
    RESOLVED,
    class_of,
)
from kcore.meta.gvk import SECRETS, Resource
from kcore.meta.objects import Obj, annotations_of, name_of, spec_of, status_of

BACKENDS_MAX = 200
"""The most backends of an Ingress or route that are checked."""
_HARMLESS = frozenset({'IgnoredAnnotation'})
_EXPLAINED = frozenset({'BackendNotFound', 'UnknownClass', 'UnknownParent'})
"""The reasons of warning events that other findings explain already, if the user may read the objects involved."""
_NOT_RUNNING = 'If this lasts, check that the controller runs. For the built-in one: `kctl cluster status`.'
_CONDITIONS = {
    'Pending': _NOT_RUNNING,
    'NoMatchingParent': "Make sectionName and port in parentRefs fit one of the Gateway's listeners.",
    'NotAllowedByListeners': 'Set allowedRoutes.namespaces.from on the listener, or move the route to its namespace.',
    'NoMatchingListenerHostname': "Make spec.hostnames fit the hostname of one of the Gateway's listeners.",
    'RefNotPermitted': 'Get the permission that the message names, or use an object of the same namespace.',
    'InvalidCertificateRef': 'Create the Secret with `kctl create secret tls`, or correct certificateRefs.',
}


async def ingress(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    warnings = [finding async for finding in _warnings(reader, ref, obj)]
    addresses = [address for entry in entries_of(obj) for address in printed(entry)]
    if addresses:
        yield Finding(ref, 'Served', f'The Ingress is served at {listed(addresses)}.', severity='info')
        if reader.in_container:
            yield machine.only_in_container(ref, port=80)
    elif not any(warning.reason == 'NotServed' for warning in warnings):
        yield await _no_address(reader, ref, class_of(obj))
    for name in sorted({tls['secretName'] for tls in spec_of(obj).get('tls') or () if tls.get('secretName')}):
        secret = Ref(SECRETS, ref.namespace, name)
        if await reader.allowed(secret) and await reader.is_missing(secret):
            command = f'kctl create secret tls {name} -n {ref.namespace} --cert FILE --key FILE'
            message = f'The Secret "{name}" does not exist, so HTTPS uses a default certificate.'
            yield Finding(secret, 'MissingSecret', message, (), [f'Create it with `{command}`.'])
            warnings = [w for w in warnings if f'/{name} does not exist' not in w.message]
    async for finding in _backends(reader, ref, backends.of_ingress(obj)):
        yield finding
    for warning in warnings:
        if warning.reason not in _EXPLAINED or reader.denied:
            yield warning


async def _no_address(reader: Inquiry, ref: Ref, name: str) -> Finding:
    classes = await reader.objects(INGRESSCLASSES)
    controllers = {name_of(c): spec_of(c).get('controller') for c in classes}
    choose = f'set spec.ingressClassName to one of `kctl get ingressclasses`: {listed(controllers) or "there is none"}.'
    if not await reader.may(Ref(INGRESSCLASSES)):
        advice = ['Check spec.ingressClassName. The built-in class is kubeling.']
    elif not name and not any(annotations_of(c).get(DEFAULT_MARK) == 'true' for c in classes):
        message = 'No controller serves the Ingress: it names no class, and no IngressClass is the default.'
        return Finding(ref, 'NoClass', message, (), [f'To have it served, {choose}'])
    elif name and name not in controllers and not (name == 'nginx' and CONTROLLER in controllers.values()):
        return _missing_class(ref, INGRESSCLASSES, name, 'controller', f'Or {choose}')
    elif controllers.get(name, CONTROLLER) != CONTROLLER:
        controller = controllers[name]
        advice = [f'Its class belongs to the controller {controller}. Start that one, or {choose}']
    else:
        advice = [_NOT_RUNNING]
    return Finding(ref, 'NoAddress', 'No controller has given the Ingress an address.', (), advice, 'waiting')


def _missing_class(ref: Ref, resource: Resource, name: str, field: str, alternative: str) -> Finding:
    message = f'No controller serves the {ref.resource.kind}: its {resource.kind} "{name}" does not exist.'
    command = apply_command(resource, name, spec={field: CONTROLLER})
    advice = [f'Let the built-in proxy serve this class: `{command}`.', alternative]
    return Finding(Ref(resource, '', name), f'Missing{resource.kind}', message, (), advice)


async def _warnings(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    """The warning events that the built-in proxy has not taken back."""
    resolved = set()
    for event in await events_of(reader, obj):
        reason = event.get('reason') or 'Warning'
        text = event.get('message', '')
        if reason == RESOLVED:
            resolved.add(text.partition(': ')[2])
        elif event.get('type') == 'Warning' and text not in resolved:
            message = f'Its controller reported {ago(reader, event.get("lastTimestamp"))}: {text.rstrip(".")}.'
            yield Finding(ref, reason, message, severity='info' if reason in _HARMLESS else 'problem')


async def _backends(reader: Inquiry, ref: Ref, named: Iterable[backends.RouteBackend]) -> Findings:
    kind = ref.resource.kind
    protocol = 'UDP' if kind == 'UDPRoute' else 'TCP'
    seen = set()
    for backend, port in list(dict.fromkeys(named))[:BACKENDS_MAX]:
        found = await reader.get(backend)
        if found is None:
            if await reader.is_missing(backend):
                message = f'The backend Service "{backend.name}" does not exist in namespace {backend.namespace}.'
                advice = [f'Create the Service, or correct its name in the {kind}.']
                yield Finding(backend, 'MissingService', message, (), advice)
            continue
        ports = [p for p in spec_of(found).get('ports') or () if p.get('protocol', 'TCP') == protocol]
        if spec_of(found).get('type') != 'ExternalName' and not any(port in {p['port'], p.get('name')} for p in ports):
            has = listed(f'{p["port"]} ({p["name"]})' if p.get('name') else str(p['port']) for p in ports) or 'none'
            message = f'The backend Service "{backend.name}" has no {protocol} port {port}. It has {has}.'
            advice = [f"In the {kind}, name the Service's port, and not its targetPort."]
            yield Finding(ref, 'UnknownServicePort', message, (), advice)
        if backend not in seen:
            seen.add(backend)
            async for finding in services.service(reader, backend, found):
                yield finding


def _failed(ref: Ref, subject: str, conditions: Iterable[Obj] | None) -> Iterator[Finding]:
    seen = set()
    for condition in conditions or ():
        kind = condition['type']
        status = condition['status']
        reason = condition.get('reason', '')
        said = (condition.get('message') or reason).rstrip('.')
        if reason == 'ListenersNotResolved':  # the listeners' own conditions say more
            continue
        if (status == 'True') == (kind in {'Conflicted', 'PartiallyInvalid'}) and '/' not in kind and said not in seen:
            seen.add(said)
            message = f'{subject} has {kind}={status}: {said}.'
            advice = [_CONDITIONS.get(reason, '')]
            yield Finding(ref, reason, message, (), advice, 'waiting' if reason == 'Pending' else 'problem')


async def gateway(reader: Inquiry, ref: Ref, obj: Obj, section: str | None = None) -> Findings:
    """The findings for a Gateway. With a `section`, its other listeners are left out."""
    name = spec_of(obj)['gatewayClassName']
    status = status_of(obj)
    if await reader.is_missing(Ref(GATEWAYCLASSES, '', name)):
        yield _missing_class(ref, GATEWAYCLASSES, name, 'controllerName', 'Or set gatewayClassName: kubeling.')
        return
    listeners = [one for one in status.get('listeners') or () if section in {None, one['name']}]
    found = [f for one in listeners for f in _failed(ref, f'Listener {one["name"]}', one.get('conditions'))]
    for finding in (*found, *_failed(ref, f'Gateway {ref.name}', status.get('conditions'))):
        yield finding
    addresses = listed(address['value'] for address in status.get('addresses') or ())
    if addresses:
        yield Finding(ref, 'Served', f'Gateway {ref.name} is served at {addresses}.', severity='info')
        if reader.in_container:
            yield machine.only_in_container(ref, spec_of(obj)['listeners'][0]['port'])


async def route(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    """The findings for a route of Gateway API."""
    if not spec_of(obj).get('parentRefs'):
        yield Finding(ref, 'NoParent', 'The route names no Gateway.', (), ['Add one to spec.parentRefs.'])
    reported = [
        finding
        for parent in status_of(obj).get('parents') or ()
        for finding in _failed(ref, f'At {parent["parentRef"]["name"]}, the route', parent.get('conditions'))
    ]
    for finding in reported:
        if finding.reason not in _EXPLAINED:
            yield finding
    async for finding in _parents(reader, ref, obj):
        yield finding
    async for finding in _backends(reader, ref, backends.of_route(obj)):
        yield finding
    for finding in reported:
        if finding.reason in _EXPLAINED and reader.denied:
            yield finding


async def _parents(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    answered = [parent['parentRef'] for parent in status_of(obj).get('parents') or ()]
    for parent in spec_of(obj).get('parentRefs') or ():
        if (parent.get('group', GROUP), parent.get('kind', 'Gateway')) != (GROUP, 'Gateway'):
            continue
        wanted = Ref(GATEWAYS, parent.get('namespace') or ref.namespace, parent['name'])
        if await reader.is_missing(wanted):
            message = f'The Gateway "{wanted.name}" does not exist in namespace {wanted.namespace}.'
            advice = ['Create it, or correct name and namespace in spec.parentRefs. See `kctl get gateways -A`.']
            yield Finding(wanted, 'MissingGateway', message, (), advice)
            continue
        found = await reader.get(wanted)
        if found:
            async for finding in gateway(reader, wanted, found, parent.get('sectionName')):
                yield finding
        if parent not in answered:
            message = f'No controller has attached the route to Gateway {wanted.name} yet.'
            yield Finding(ref, 'NotAttached', message, (), [_NOT_RUNNING], 'waiting')
