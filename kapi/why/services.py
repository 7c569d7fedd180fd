"""Why a Service has nowhere to send traffic, and what a NetworkPolicy does to the pods and Services behind it."""

from collections.abc import Iterator, Sequence

from kapi.history.changes import Ref
from kapi.why import generic, machine, pods, policies
from kapi.why.findings import Finding, Findings, closest_labels, listed, pairs, selected_pods
from kapi.why.inquiry import Inquiry, Sockets
from kapi.why.peers import Port
from kapi.why.ports import mismatch, number_of
from kcore.contracts import balancer
from kcore.contracts.peers import protocol_of, selector_of
from kcore.counts import counted
from kcore.meta.gvk import ENDPOINTSLICES, PODS, SERVICES
from kcore.meta.objects import Obj, deleting, get_condition, get_path, is_pod_ready, labels_of, namespace_of, spec_of
from kcore.meta.podresources import long_running
from kcore.meta.selectors import from_labels

PORTS_MAX = 20
"""The most ports of a Service that are checked against a pod, and the most Services examined for one policy."""


async def service(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    spec = spec_of(obj)
    if spec.get('type') == 'ExternalName':
        yield Finding(ref, 'ExternalName', f'The Service is a DNS alias of {spec["externalName"]}.', severity='info')
    elif not spec.get('selector'):
        slices = await reader.objects(ENDPOINTSLICES, ref.namespace, containing=f'/service-name":"{ref.name}"')
        if not any(s.get('endpoints') for s in slices) and await reader.may(Ref(ENDPOINTSLICES, ref.namespace)):
            advice = ['Add spec.selector with the labels of its pods, or create an EndpointSlice.']
            yield Finding(ref, 'NoEndpoints', 'The Service has no endpoints, because it has no selector.', (), advice)
    elif await reader.may(Ref(PODS, ref.namespace)):
        async for finding in _backends(reader, ref, spec):
            yield finding
    if spec.get('type') == 'LoadBalancer' and not balancer.entries_of(obj):
        said = (get_condition(obj, balancer.CONDITION) or {}).get('message')
        name = spec.get('loadBalancerClass')
        foreign = f'Start the controller of the loadBalancerClass {name}, or create the Service without that field.'
        advice = [foreign if name else '']
        if said:
            advice = ['Correct what the message names.']
        yield Finding(ref, 'NoAddress', 'No load balancer has given the Service an address.', [said], advice, 'waiting')
    elif spec.get('type') in {'LoadBalancer', 'NodePort'} and reader.in_container:
        first = spec['ports'][0]
        yield machine.only_in_container(ref, first.get('nodePort') or first['port'])
    async for finding in generic.warnings(reader, ref, obj, lambda reason: reason != 'SyncLoadBalancerFailed'):
        yield finding


async def _backends(reader: Inquiry, ref: Ref, spec: Obj) -> Findings:
    selected = await selected_pods(reader, ref.namespace, from_labels(spec['selector']))
    ready = [p for p in selected if spec.get('publishNotReadyAddresses') or (is_pod_ready(p) and not deleting(p))]
    if not selected:
        yield await _no_match(reader, ref, spec['selector'])
        return
    sockets = await reader.sockets(ready[0]) if ready else None
    found = list(_ports(ref, spec, selected, listening=sockets is not None))
    if not ready:
        message = f'The Service has no endpoints: it selects {counted(len(selected), "pod")}, but none is ready.'
        yield Finding(ref, 'NoEndpoints', message)
    else:
        targets = _targets(spec, ready[0])
        found += _refused(ref, ready[0], sockets, targets)
        found += [finding async for finding in policies.of_service(reader, ref, ready[0], targets)]
        if all(finding.severity == 'info' for finding in found):
            yield Finding(ref, 'Endpoints', f'The Service has {counted(len(ready), "ready pod")}.', severity='info')
    for finding in found:
        yield finding
    async for finding in pods.unready(reader, selected):
        yield finding


async def _no_match(reader: Inquiry, ref: Ref, selector: Obj) -> Finding:
    details = await closest_labels(reader, ref.namespace, selector)
    if await reader.allowed(Ref(PODS)):
        others = await reader.objects(PODS, containing='"{}":"{}"'.format(*min(selector.items())))
        names = {namespace_of(pod) for pod in others if selector.items() <= labels_of(pod).items()} - {ref.namespace}
        if names:
            details.append(f'Such pods are in namespace {listed(sorted(names))}. A Service selects only in its own.')
    message = f'The Service has no endpoints: no pod in namespace {ref.namespace} has the labels {pairs(selector)}.'
    advice = [f'Start such pods, or correct spec.selector. Compare `kctl get pods -n {ref.namespace} --show-labels`.']
    return Finding(ref, 'NoEndpoints', message, details, advice)


def _ports(ref: Ref, spec: Obj, selected: Sequence[Obj], *, listening: bool) -> Iterator[Finding]:
    """Findings for target ports that the pods do not declare.

    `listening` means that a pod's sockets are known, which tell more than its declared ports.
    """
    declared = [port for pod in selected for c in long_running(spec_of(pod)) for port in c.get('ports') or ()]
    known = {f'{p[field]}/{protocol_of(p)}' for p in declared for field in ('name', 'containerPort') if field in p}
    details = [f'The pods declare: {listed(sorted(known)) or "no ports"}.']
    advice = ['Set targetPort and protocol to those on which the program listens.']
    for port in spec.get('ports') or ():
        target = port.get('targetPort')
        protocol = protocol_of(port)
        if f'{target}/{protocol}' in known:
            continue
        if isinstance(target, str):
            message = f'Port {port["port"]} has no endpoints: no selected pod has a port named "{target}".'
            yield Finding(ref, 'UnknownTargetPort', message, details, advice)
        elif known and not (listening and protocol == 'TCP'):
            message = f'Port {port["port"]} leads to port {target}/{protocol}, which the pods do not declare.'
            yield Finding(ref, 'UndeclaredTargetPort', message, details, advice, 'info')


def _targets(spec: Obj, pod: Obj) -> dict[Port, Obj]:
    """The ports of a Service, by the port of the pod that each leads to."""
    return {
        (number, protocol_of(port)): port
        for port in (spec.get('ports') or ())[:PORTS_MAX]
        if (number := number_of(pod, port.get('targetPort') or port['port'], protocol_of(port)))
    }


def _refused(ref: Ref, pod: Obj, sockets: Sockets | None, targets: dict[Port, Obj]) -> Iterator[Finding]:
    for (number, protocol), port in targets.items():
        if protocol == 'TCP':
            found = mismatch(pod, sockets, number, 'targetPort')
            if found:
                message = f'Connections to port {port["port"]} are refused: {found.cause}.'
                details = [f'Its target is port {number} of {Ref.of(PODS, pod).label}.']
                yield Finding(ref, 'NotListening', message, details, [found.advice])


async def policy(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    """The findings for a NetworkPolicy.

    They show its effect on the first pod that it selects, and on the Services of its pods.
    """
    selector = selector_of(obj)
    selected = await selected_pods(reader, ref.namespace, selector)
    if selected:
        for service_ref, spec, pod in await _services_of(reader, ref.namespace, selected):
            async for finding in policies.of_service(reader, service_ref, pod, _targets(spec, pod)):
                if finding.severity == 'problem':
                    yield finding
        yield Finding(ref, 'Selects', f'The policy selects {counted(len(selected), "pod")}.', severity='info')
        async for finding in policies.of_pod(reader, selected[0]):
            yield finding
    elif selector.empty and await reader.may(Ref(PODS, ref.namespace)):
        yield Finding(ref, 'Selects', 'The policy selects all pods, and its namespace has none.', severity='info')
    elif await reader.may(Ref(PODS, ref.namespace)):
        message = f'The policy has no effect: no pod in namespace {ref.namespace} has the labels {selector}.'
        details = await closest_labels(reader, ref.namespace, get_path(obj, 'spec.podSelector.matchLabels') or {})
        yield Finding(ref, 'NoPods', message, details, ['Correct spec.podSelector, unless those pods come later.'])
    async for finding in policies.mistakes(reader, ref, obj):
        yield finding


async def _services_of(reader: Inquiry, namespace: str, selected: Sequence[Obj]) -> list[tuple[Ref, Obj, Obj]]:
    """The Services that select one of the pods, each with its spec and such a pod."""
    by_label = {label: pod for pod in selected for label in labels_of(pod).items()}
    found = []
    for obj in await reader.objects(SERVICES, namespace):
        wanted = (spec_of(obj).get('selector') or {}).items()
        candidates = (by_label[label] for label in wanted if label in by_label)
        pod = next((pod for pod in candidates if wanted <= labels_of(pod).items()), None)
        if pod:
            found.append((Ref.of(SERVICES, obj), spec_of(obj), pod))
    return found[:PORTS_MAX]
