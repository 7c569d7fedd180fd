"""Ingress: HTTP routes from outside to services."""

from datetime import datetime

from kapi.kinds import formats
from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, NONE, balancer_addresses, text
from kapi.kinds.rules import balancer_warnings, check_balancer_addresses, check_reference, service_name
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, annotations_of, get_path

PATH_TYPES = ('Exact', 'ImplementationSpecific', 'Prefix')
SHOWN_MAX = 3
_CLASS_ANNOTATION = 'kubernetes.io/ingress.class'


class IngressStrategy(BuiltinStrategy):
    def check(self, obj: Field) -> None:
        spec = obj['spec']
        if 'defaultBackend' in spec:
            _backend(spec['defaultBackend'])
        elif not spec['rules']:
            spec.invalid('either `defaultBackend` or `rules` must be specified')
        spec['ingressClassName'].if_set()
        for rule in spec['rules']:
            rule['host'].optional(names.wildcard_subdomain if '*' in rule['host'] else formats.host_name)
            if 'http' in rule and rule['http']['paths'].require():
                for path in rule['http']['paths']:
                    _path(path)
        for tls in spec['tls']:
            tls['secretName'].optional()
            for host in tls['hosts']:
                host.matches(names.wildcard_subdomain if '*' in host else names.dns_subdomain)

    def check_create(self, obj: Field) -> None:
        note = obj['metadata']['annotations'].entry(_CLASS_ANNOTATION)
        name = obj['spec']['ingressClassName']
        if note.given and name.given and note.value != name.value:
            note.at(f'annotations.{_CLASS_ANNOTATION}').invalid('must match `ingressClassName` when both are specified')

    def check_status(self, status: Field) -> None:
        check_balancer_addresses(status)

    def status_warnings(self, new: Obj, old: Obj) -> list[str]:
        return balancer_warnings(new, self.gates)

    def warn(self, obj: Field) -> None:
        if obj.old is None and _CLASS_ANNOTATION in annotations_of(obj.value) and 'ingressClassName' not in obj['spec']:
            obj.warn(f"""annotation "{_CLASS_ANNOTATION}" is deprecated, please use 'spec.ingressClassName' instead""")


def _path(path: Field) -> None:
    kind = path['pathType']
    route = path['path']
    if not kind.given:
        kind.required('pathType must be specified')
        return
    kind.one_of(*PATH_TYPES)
    if kind.value in {'Exact', 'Prefix'}:
        route.matches(formats.absolute_path)
        for part in ('//', '/./', '/../', '%2f', '%2F'):
            if part in route:
                route.invalid(f"must not contain '{part}'")
        for end in filter(route.text.endswith, ('/..', '/.')):
            route.invalid(f"cannot end with '{end}'")
    elif kind.value in PATH_TYPES:
        route.optional(formats.absolute_path)
    _backend(path['backend'])


def _backend(backend: Field) -> None:
    service = backend['service']
    resource = backend['resource']
    if service.given == resource.given:
        backend.holding('').invalid(
            'cannot set both resource and service backends'
            if service.given
            else 'resource or service backend is required'
        )
    elif resource.given:
        check_reference(resource)
    else:
        service['name'].name(service_name(backend.gates))
        ports = service['port'].filled('name', 'number')
        if not ports:
            backend.required('port name or number is required')
        elif len(ports) > 1:
            backend.holding('').invalid('cannot set both port name & port number')
        else:
            ports[0].port()


def _hosts(obj: Obj, _now: datetime) -> str:
    rules = get_path(obj, 'spec.rules') or ()
    hosts = [r['host'] for r in rules if r.get('host')]
    last_shown = [i for i, r in enumerate(rules) if r.get('host')][SHOWN_MAX - 1 : SHOWN_MAX]
    more = last_shown and last_shown[0] < len(rules) - 1
    return ','.join(hosts[:SHOWN_MAX]) + (f' + {len(rules) - SHOWN_MAX} more...' if more else '') or '*'


def _address(obj: Obj, _now: datetime) -> str:
    return ','.join(balancer_addresses(obj))


def _ports(obj: Obj, _now: datetime) -> str:
    return '80, 443' if get_path(obj, 'spec.tls') else '80'


KIND = Kind(
    resource=Resource('networking.k8s.io', 'v1', 'ingresses', 'Ingress'),
    strategy=IngressStrategy(),
    short=('ing',),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Class', text('spec.ingressClassName', NONE), description='Which controller serves it.'),
        PrinterColumn('Hosts', _hosts, description='Host names it matches.'),
        PrinterColumn('Address', _address, description='Where it is reached.'),
        PrinterColumn('Ports', _ports, description='Ports it is reached at.'),
        AGE,
    ),
)
