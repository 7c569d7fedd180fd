"""Explains what NetworkPolicies block (DNS, a Service's clients, the built-in ingress), and mistakes in a policy."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice

from kapi.history.changes import Ref
from kapi.why import backends, peers
from kapi.why.findings import NAMES_MAX, Finding, Findings, listed
from kapi.why.inquiry import Inquiry
from kcore.contracts import clusterdns
from kcore.contracts.peers import NAMESPACE, OWN_NETWORK, built_in, rules_of, selector_of
from kcore.meta.gvk import NETWORKPOLICIES, SERVICES
from kcore.meta.names import NAME_LABEL
from kcore.meta.objects import Obj, condition_is, labels_of, name_of, namespace_of, spec_of, status_of

_PREPOSITIONS = {'Ingress': 'to', 'Egress': 'from'}


async def isolating(reader: Inquiry, pod: Obj, direction: str) -> list[Obj]:
    """The policies that are enforced for the pod in this direction."""
    return [] if _is_exempt(pod) else [p for p in await _selecting(reader, pod) if direction in _directions(p)]


async def _selecting(reader: Inquiry, pod: Obj) -> list[Obj]:
    found = await reader.objects(NETWORKPOLICIES, namespace_of(pod))
    return [policy for policy in found if selector_of(policy).matches(labels_of(pod))]


def _directions(policy: Obj) -> Sequence[str]:
    return spec_of(policy).get('policyTypes') or ()


def _is_exempt(pod: Obj) -> bool:
    return bool(spec_of(pod).get('hostNetwork')) or condition_is(pod, OWN_NETWORK, 'False')


def _subject(policies: Sequence[Obj], verb: str) -> tuple[Ref, str]:
    """A reference to the first policy, and a sentence opening that names all, such as `NetworkPolicy a selects`."""
    names = listed(map(name_of, policies))
    text = f'NetworkPolicy {names} {verb}s' if len(policies) == 1 else f'The NetworkPolicies {names} {verb}'
    return Ref.of(NETWORKPOLICIES, policies[0]), text


def _peer_for(part: Obj) -> str:
    """The peer that matches a built-in pod, as YAML."""
    ((key, value),) = labels_of(part).items()
    namespaces = f'namespaceSelector: {{matchLabels: {{{NAME_LABEL}: {NAMESPACE}}}}}'
    return f'{{{namespaces}, podSelector: {{matchLabels: {{{key}: {value}}}}}}}'


async def of_pod(reader: Inquiry, pod: Obj) -> Findings:
    if _is_exempt(pod):
        ignored = await _selecting(reader, pod)
        if ignored:
            ref, subject = _subject(ignored, 'select')
            message = f"{subject} pod {name_of(pod)} without effect, because the pod is on the machine's network."
            yield Finding(ref, 'PolicyNotEnforced', message, severity='info')
    blocked = await dns(reader, pod)
    if blocked:
        yield blocked
    for direction in _PREPOSITIONS:
        policies = await isolating(reader, pod, direction)
        if policies:
            yield _limits(policies, direction)


def _limits(policies: Sequence[Obj], direction: str) -> Finding:
    rules = [f'Allowed: {text}.' for text in islice(peers.describe_rules(policies, direction), NAMES_MAX + 1)]
    ref, subject = _subject(policies, 'limit' if rules else 'block')
    message = f'{subject} {"the" if rules else "all"} connections {_PREPOSITIONS[direction]} the selected pods.'
    details = [*rules[:NAMES_MAX], 'More rules follow.' if len(rules) > NAMES_MAX else '']
    return Finding(ref, f'{direction}Limited', message, details, severity='info')


async def dns(reader: Inquiry, pod: Obj) -> Finding | None:
    policies = await isolating(reader, pod, 'Egress')
    needs_dns = (
        spec_of(pod).get('dnsPolicy', '').startswith('ClusterFirst') and status_of(pod).get('phase') != 'Succeeded'
    )
    if not (policies and needs_dns):
        return None
    service = Ref(SERVICES, clusterdns.NAMESPACE, clusterdns.SERVICE)
    known = await reader.get(service) if await reader.allowed(service) else None
    server, _ = built_in(spec_of(known or {}).get('clusterIP', ''))
    if await peers.include(reader, peers.allowed(policies, 'Egress', server, (clusterdns.PORT, 'UDP')), server):
        return None
    ref, subject = _subject(policies, 'block')
    rule = f'{{to: [{_peer_for(server)}], ports: [{{port: 53, protocol: UDP}}, {{port: 53, protocol: TCP}}]}}'
    message = f'{subject} DNS, so the selected pods cannot resolve any name.'
    return Finding(ref, 'DNSBlocked', message, (), [f'Add this rule to spec.egress: `{rule}`.'])


async def of_service(reader: Inquiry, ref: Ref, pod: Obj, ports: Mapping[peers.Port, Obj]) -> Findings:
    """Findings for policies that block a Service.

    `pod` is one of its backends, and `ports` are its ports by their target in that pod.
    """
    policies = await isolating(reader, pod, 'Ingress')
    if not policies:
        return
    proxied = await backends.proxied(reader, ref)
    (_, proxy) = built_in('')
    first, subject = _subject(policies, 'block')
    for target, port in ports.items():
        allowed = list(peers.allowed(policies, 'Ingress', pod, target))
        where = f'port {target[0]} of the pods of Service {ref.name}'
        empty = [await peers.why_empty(reader, *peer) for peer in allowed]
        details = [*_peer_lines(allowed, empty)] or [f'No ingress rule covers port {target[0]}/{target[1]}.']
        user = proxied.get(port['port']) or proxied.get(port.get('name', ''))
        if user and not await peers.include(reader, allowed, proxy):
            message = f'{subject} the built-in ingress from {where}, so {user.label} answers 504.'
            advice = [f'Add this rule to spec.ingress: `{{from: [{_peer_for(proxy)}]}}`.']
            yield Finding(first, 'IngressBlocked', message, details, advice)
        elif all(empty):
            cure = 'Correct the selectors of the peers.' if allowed else 'Add an ingress rule for the clients.'
            hint = f" A rule names the pod's port {target[0]}, not the Service's port {port['port']}."
            needs_hint = not allowed and target[0] != port['port']
            advice = [cure + hint if needs_hint else cure]
            yield Finding(first, 'ServiceBlocked', f'{subject} all connections to {where}.', details, advice)
    yield _limits(policies, 'Ingress')


def _peer_lines(allowed: Sequence[peers.Peer], empty: Sequence[str]) -> Iterable[str]:
    for (policy, peer), why in islice(zip(allowed, empty, strict=True), NAMES_MAX):
        nothing = f' This peer matches nothing: {why}.' if why else ''
        yield f'Policy {name_of(policy)} admits {peers.describe_peer(peer)}.{nothing}'


async def mistakes(reader: Inquiry, ref: Ref, policy: Obj) -> Findings:
    """Findings for the rules of a policy that have no effect."""
    for direction in _PREPOSITIONS:
        if direction not in _directions(policy):
            if spec_of(policy).get(direction.lower()):
                message = f'The {direction.lower()} rules have no effect, because policyTypes lacks {direction}.'
                yield Finding(ref, 'RulesIgnored', message, (), [f'Add {direction} to spec.policyTypes.'])
            continue
        for peer in (peer for some, _ in rules_of(policy, direction) for peer in some):
            why = await peers.why_empty(reader, policy, peer)
            if why:
                message = f'A peer of the {direction.lower()} rules matches nothing: {why}.'
                advice = [
                    'Correct its selectors, unless those pods come later. '
                    f'Every namespace has its name in the label {NAME_LABEL}.',
                ]
                if peers.seeks_an_ingress(peer):
                    advice.append(f'This peer is the built-in ingress: `{_peer_for(built_in("")[1])}`.')
                yield Finding(ref, 'EmptyPeer', message, (), advice)
