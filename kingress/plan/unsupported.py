"""The parts of Gateway API that the proxy does not implement. Their objects say so in their status.

- TLSRoute, TCPRoute, UDPRoute, their listeners, and ListenerSet with its routes are not accepted.
- BackendTLSPolicy is not accepted. A route answers 500 instead of reaching its Service without verification.
- With a Gateway's `tls.frontend`, its HTTPS listeners are not accepted. With `tls.backend`, ResolvedRefs is false.
- `tls.options`, `retry` and `sessionPersistence` are ignored, and the message of Accepted names them.

Source: kubernetes-sigs/gateway-api, apis/v1/{listenerset,policy}_types.go, for the conditions and their reasons.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from kcore.contracts.ingress import BACKENDTLSPOLICIES, CONTROLLER, GROUP, LISTENERSETS, Verdict, conditions
from kcore.meta.objects import Obj, key_of, namespace_of, spec_of, split_key, status_of
from kingress.plan.model import Plan

NO_SETS = 'ListenerSet is not supported; add the listeners to the Gateway'
NO_POLICIES = 'the kind is not supported, so no request is sent to the backends that it names'
EXPERIMENTAL = ('retry', 'sessionPersistence')
"""The fields that the experimental channel adds to a rule."""
ANCESTORS_MAX = 16


def parent(obj: Obj, ref: Obj) -> tuple[str, str]:
    """The kind and the key of a parentRef. The kind is empty if it belongs to another API."""
    kind = ref.get('kind', 'Gateway') if ref.get('group', GROUP) == GROUP else ''
    return kind, f'{ref.get("namespace") or namespace_of(obj)}/{ref["name"]}'


def ignored_fields(route: Obj) -> str:
    """A message that names the route's experimental fields; empty if it has none."""
    found = [name for name in EXPERIMENTAL if any(name in rule for rule in spec_of(route).get('rules') or ())]
    return f'not supported, and ignored: {", ".join(found)}' if found else ''


def refuse_listener_sets(plan: Plan, gateways: Collection[str]) -> set[str]:
    """Set the status of the ListenerSets of these Gateways, and return their keys."""
    found = set()
    for obj in plan.oldest_first(LISTENERSETS):
        with plan.alone(obj):
            kind, key = parent(obj, obj['spec']['parentRef'])
            if kind == 'Gateway' and key in gateways:
                found.add(key_of(obj))
                verdicts = dict.fromkeys(('Accepted', 'Programmed'), Verdict(False, 'NotAllowed', NO_SETS))
                new = conditions(obj, status_of(obj).get('conditions'), verdicts, plan.now)
                plan.set_status(LISTENERSETS, obj, {'conditions': new})
    return found


def refuse_policies(plan: Plan, gateways: Mapping[str, Collection[str]]) -> None:
    """Set the status of the BackendTLSPolicies. gateways: by a policy's key, those whose routes lead to its targets."""
    verdicts = {'Accepted': Verdict(False, 'Invalid', NO_POLICIES)}
    for policy in plan.oldest_first(BACKENDTLSPOLICIES):
        with plan.alone(policy):
            old = status_of(policy).get('ancestors') or []
            new = [entry for entry in old if entry['controllerName'] != CONTROLLER]
            before = [entry for entry in old if entry not in new]
            ours = []
            for namespace, name in map(split_key, sorted(gateways.get(key_of(policy), ()))[: ANCESTORS_MAX - len(new)]):
                ref = {'group': GROUP, 'kind': 'Gateway', 'name': name, 'namespace': namespace}
                known = next((entry['conditions'] for entry in before if entry['ancestorRef'] == ref), None)
                found = conditions(policy, known, verdicts, plan.now)
                ours.append({'ancestorRef': ref, 'controllerName': CONTROLLER, 'conditions': found})
            if ours != before:
                plan.set_status(BACKENDTLSPOLICIES, policy, {'ancestors': new + ours})
