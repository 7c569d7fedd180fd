"""Attaches routes to the listeners of their parent Gateways, and computes the routes' statuses."""

from __future__ import annotations

from collections import defaultdict

from kcore.contracts.ingress import (
    CONTROLLER,
    GATEWAYCLASSES,
    GATEWAYS,
    GRPCROUTES,
    HTTPROUTES,
    STREAMROUTES,
    Verdict,
    conditions,
)
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, deleting, key_of, spec_of, status_of, uid_of
from kingress.plan import unsupported
from kingress.plan.gateway import Gateway, Listener
from kingress.plan.model import Plan
from kingress.plan.rules import Rules


async def plan_gateways(plan: Plan) -> None:
    gateways: dict[str, Gateway] = {}
    for obj in plan.oldest_first(GATEWAYS):
        await plan.pause()
        with plan.alone(obj):
            name = obj['spec']['gatewayClassName']
            found = spec_of(plan.get(GATEWAYCLASSES, name) or {})
            if not found:
                plan.warn(obj, 'UnknownClass', f'GatewayClass {name} does not exist; the built-in one is kubeling')
            elif found['controllerName'] == CONTROLLER and not found.get('parametersRef') and not deleting(obj):
                gateways[key_of(obj)] = Gateway(plan, obj)
    sets = unsupported.refuse_listener_sets(plan, gateways.keys())
    closed: dict[str, set[str]] = defaultdict(set)
    for resource in (HTTPROUTES, GRPCROUTES, *STREAMROUTES):
        for route in plan.oldest_first(resource):
            with plan.alone(route):
                for policy, gateway_key in await _plan_route(plan, resource, route, gateways, sets):
                    closed[policy].add(gateway_key)
    unsupported.refuse_policies(plan, closed)
    for gateway in gateways.values():
        with plan.alone(gateway.obj):
            await gateway.finish()


async def _plan_route(
    plan: Plan, resource: Resource, route: Obj, gateways: dict[str, Gateway], sets: set[str]
) -> set[tuple[str, str]]:
    """Attach a route and set its status. Returns the keys of each BackendTLSPolicy and Gateway that it connects.

    sets: the keys of the ListenerSets of `gateways`.
    """
    old = status_of(route).get('parents') or []
    before = [entry for entry in old if entry['controllerName'] == CONTROLLER]
    ours = []
    rules = None
    attached: dict[Listener, bool] = {}
    policies: set[tuple[str, str]] = set()
    for ref in spec_of(route).get('parentRefs') or ():
        await plan.pause()
        kind, key = unsupported.parent(route, ref)
        if kind == 'ListenerSet' and key in sets:
            verdicts = {'Accepted': Verdict(False, 'NoMatchingParent', unsupported.NO_SETS)}
        elif kind != 'Gateway' or key not in gateways:
            if kind == 'Gateway' and plan.get(GATEWAYS, key) is None:
                plan.warn(route, 'UnknownParent', f'Gateway {key} does not exist')
            continue
        elif resource in STREAMROUTES:
            verdicts = {'Accepted': Verdict(False, 'NotAllowedByListeners', f'{resource.kind} is not supported')}
        else:
            rules = rules or await Rules(plan, route).build()
            verdicts = _attach(route, rules, ref, gateways[key], attached)
            if verdicts['Accepted'].holds:
                policies |= {(policy, key) for policy in rules.policies}
        known = next((entry['conditions'] for entry in before if entry['parentRef'] == ref), None)
        new = conditions(route, known, verdicts, plan.now)
        ours.append({'parentRef': ref, 'controllerName': CONTROLLER, 'conditions': new})
    if ours != before:
        plan.set_status(resource, route, {'parents': [entry for entry in old if entry not in before] + ours})
    return policies


def _attach(route: Obj, rules: Rules, ref: Obj, gateway: Gateway, attached: dict[Listener, bool]) -> dict[str, Verdict]:
    """Attach a route by one parentRef, and return its conditions.

    attached: the listeners of earlier parentRefs, and whether each shares a host name with the route.
    """
    named = [
        one
        for one in gateway.listeners
        if ref.get('sectionName') in {None, one.spec['name']} and ref.get('port') in {None, one.port}
    ]
    allowing = [one for one in named if one.allows(route)]
    accepted = Verdict(message=unsupported.ignored_fields(route))
    for listener in allowing:
        if listener not in attached:
            hosts = listener.common_hosts(route)
            attached[listener] = bool(hosts)
            listener.entries += [(host, entry) for entry in rules.for_hosts(len(hosts)) for host in hosts]
            if hosts and not rules.all_invalid:
                listener.routes.add(uid_of(route))
    if not named:
        accepted = Verdict(False, 'NoMatchingParent', 'the Gateway has no listener with this sectionName and port')
    elif not allowing:
        accepted = Verdict(False, 'NotAllowedByListeners', "no listener's allowedRoutes admit this kind and namespace")
    elif not any(attached[one] for one in allowing):
        accepted = Verdict(False, 'NoMatchingListenerHostname', 'no listener matches a host name of the route')
    verdicts = {'Accepted': accepted, 'ResolvedRefs': rules.resolved}
    mistakes = '; '.join(rules.invalid.values())
    if accepted.holds and rules.all_invalid:
        verdicts['Accepted'] = Verdict(False, 'UnsupportedValue', mistakes)
    elif accepted.holds and mistakes:
        verdicts['PartiallyInvalid'] = Verdict(True, 'UnsupportedValue', f'Dropped Rule: {mistakes}')
    return verdicts
