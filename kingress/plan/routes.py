"""Attaches routes to the listeners of their Gateways and ListenerSets, and computes the routes' statuses."""

from kcore.contracts.ingress import (
    BACKENDTLSPOLICIES,
    CONTROLLER,
    GATEWAYCLASSES,
    GATEWAYS,
    GROUP,
    LISTENERSETS,
    ROUTES,
    STREAMROUTES,
    ConditionVerdict,
    build_conditions,
)
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, deleting, key_of, namespace_of, spec_of, status_of, uid_of
from kingress.plan.backends import BackendRefs
from kingress.plan.gateway import Gateway, Parent
from kingress.plan.listeners import Listener
from kingress.plan.model import RoutingPlan
from kingress.plan.policies import Policies
from kingress.plan.rules import Rules
from kingress.routing.table import StreamRoute

PARENT_KINDS = {'Gateway': GATEWAYS, 'ListenerSet': LISTENERSETS}
EXPERIMENTAL = ('retry', 'sessionPersistence')
"""The fields that the experimental channel adds to a rule."""
Parents = dict[tuple[str, str], Parent]
"""Our Gateways and their ListenerSets, by kind and key."""


async def plan_gateways(plan: RoutingPlan) -> None:
    gateways = await _gateways(plan)
    parents = {('Gateway', key): gateway.own for key, gateway in gateways.items()}
    for obj in plan.oldest_first(LISTENERSETS):
        await plan.pause()
        with plan.alone(obj):
            kind, key = _parent(plan, obj, obj['spec']['parentRef'])
            if kind == 'Gateway' and key in gateways:
                parents['ListenerSet', key_of(obj)] = gateways[key].add_set(obj)
    policies = Policies(plan)
    for obj in plan.oldest_first(BACKENDTLSPOLICIES):
        await plan.pause()
        with plan.alone(obj):
            policies.add(obj)
    for resource in ROUTES:
        for obj in plan.oldest_first(resource):
            with plan.alone(obj):
                await _Route(plan, resource, obj, policies).attach(parents)
    for policy in policies.all:
        with plan.alone(policy.obj):
            policy.report()
    for gateway in gateways.values():
        with plan.alone(gateway.obj):
            await gateway.finish()


async def _gateways(plan: RoutingPlan) -> dict[str, Gateway]:
    gateways = {}
    for obj in plan.oldest_first(GATEWAYS):
        await plan.pause()
        with plan.alone(obj):
            name = obj['spec']['gatewayClassName']
            found = spec_of(plan.get(GATEWAYCLASSES, name) or {})
            if not found:
                plan.warn(obj, 'UnknownClass', f'GatewayClass {name} does not exist; the built-in one is kubeling')
            elif found['controllerName'] == CONTROLLER and not found.get('parametersRef') and not deleting(obj):
                gateways[key_of(obj)] = Gateway(plan, obj)
    return gateways


def _parent(plan: RoutingPlan, obj: Obj, ref: Obj) -> tuple[str, str]:
    """The kind and the key of a parentRef, with a warning if it is missing. The kind of another API is empty."""
    kind = ref.get('kind', 'Gateway') if ref.get('group', GROUP) == GROUP else ''
    key = f'{ref.get("namespace") or namespace_of(obj)}/{ref["name"]}'
    if kind in PARENT_KINDS and plan.get(PARENT_KINDS[kind], key) is None:
        plan.warn(obj, 'UnknownParent', f'{kind} {key} does not exist')
    return kind, key


def ignored_fields(route: Obj) -> str:
    """A message that names the route's experimental fields; empty if it has none."""
    found = [name for name in EXPERIMENTAL if any(name in rule for rule in spec_of(route).get('rules') or ())]
    return f'not supported, and ignored: {", ".join(found)}' if found else ''


class _Route:
    """One route of any kind during a planning pass."""

    def __init__(self, plan: RoutingPlan, resource: Resource, obj: Obj, policies: Policies) -> None:
        self._plan = plan
        self._resource = resource
        self._obj = obj
        self._refs = BackendRefs(plan, obj, policies)
        self._rules = Rules(plan, obj, self._refs)
        self._stream: StreamRoute | None = None
        self._attached: dict[Listener, bool] = {}
        """The listeners that allow the route, and whether each shares a host name with it."""

    async def attach(self, parents: Parents) -> None:
        """Attach the route to those of its parents that are ours, and set its status."""
        plan = self._plan
        route = self._obj
        named = [(ref, _parent(plan, route, ref)) for ref in spec_of(route).get('parentRefs') or ()]
        found = [(ref, parents[key]) for ref, key in named if key in parents]
        if found and self._resource in STREAMROUTES:
            self._stream = self._refs.stream(terminates=False)
        elif found:
            await self._rules.build()
        old = status_of(route).get('parents') or []
        before = [entry for entry in old if entry['controllerName'] == CONTROLLER]
        ours = []
        for ref, parent in found:
            verdicts = self._verdicts(await self._attach_to(ref, parent))
            known = next((entry['conditions'] for entry in before if entry['parentRef'] == ref), None)
            new = build_conditions(route, known, verdicts, plan.now)
            ours.append({'parentRef': ref, 'controllerName': CONTROLLER, 'conditions': new})
        if ours != before:
            plan.set_status(self._resource, route, {'parents': [entry for entry in old if entry not in before] + ours})

    async def _attach_to(self, ref: Obj, parent: Parent) -> ConditionVerdict:
        """Attach the route by one parentRef. Returns whether a listener takes it."""
        kind = parent.obj['kind']
        if not parent.listeners:
            return ConditionVerdict(False, 'NoMatchingParent', f'the {kind} is not accepted')
        named = [
            one
            for one in parent.listeners
            if ref.get('sectionName') in {None, one.spec['name']} and ref.get('port') in {None, one.port.number}
        ]
        if not named:
            return ConditionVerdict(
                False, 'NoMatchingParent', f'the {kind} has no listener with this sectionName and port'
            )
        allowing = [one for one in named if one.allows(self._obj)]
        if not allowing:
            text = "no listener's protocol and allowedRoutes admit this kind and namespace"
            return ConditionVerdict(False, 'NotAllowedByListeners', text)
        for listener in allowing:
            await self._plan.pause()
            if listener not in self._attached:
                self._enter(listener)
        if not any(self._attached[one] for one in allowing):
            return ConditionVerdict(False, 'NoMatchingListenerHostname', 'no listener matches a host name of the route')
        for policy in self._refs.policies:
            policy.gateways.add(parent.gateway)
        return ConditionVerdict(message=ignored_fields(self._obj))

    def _enter(self, listener: Listener) -> None:
        hosts = listener.common_hosts(self._obj)
        self._attached[listener] = bool(hosts)
        if self._stream is None:
            listener.entries += [(host, entry) for entry in self._rules.for_hosts(len(hosts)) for host in hosts]
        else:
            self._enter_stream(listener, hosts, self._stream)
        if hosts and not self._rules.all_invalid:
            listener.routes.add(uid_of(self._obj))

    def _enter_stream(self, listener: Listener, hosts: dict[bytes, bytes], stream: StreamRoute) -> None:
        try:
            self._plan.shares.take(self._obj, 'paths', len(hosts))
        except ValueError as e:
            self._rules.refuse(f'{e}, counting each host name for each listener')
            return
        if listener.terminates:
            stream = self._refs.stream(terminates=True)
        if listener.streams and listener.protocol != 'TLS':
            self._plan.warn(self._obj, 'Conflict', f'an older route gets all traffic of {listener.spec["name"]}')
        listener.streams += [(host, len(own.lstrip(b'*')), stream) for host, own in hosts.items()]

    def _verdicts(self, accepted: ConditionVerdict) -> dict[str, ConditionVerdict]:
        verdicts = {'Accepted': accepted, 'ResolvedRefs': self._refs.resolved}
        mistakes = '; '.join(self._rules.invalid.values())
        if accepted.holds and self._rules.all_invalid:
            verdicts['Accepted'] = ConditionVerdict(False, 'UnsupportedValue', mistakes)
        elif accepted.holds and mistakes:
            verdicts['PartiallyInvalid'] = ConditionVerdict(True, 'UnsupportedValue', f'Dropped Rule: {mistakes}')
        return verdicts
