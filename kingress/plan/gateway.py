"""A Gateway and its ListenerSets: their addresses, sites and statuses.

Source: kubernetes-sigs/gateway-api, apis/v1/{gateway,listenerset}_types.go, for the conditions and their reasons.
"""

import hashlib
import re
from collections import defaultdict
from dataclasses import replace
from typing import NamedTuple

from kcore.contracts.ingress import GATEWAYS, GROUP, LISTENERSETS, ConditionVerdict, build_conditions
from kcore.meta.objects import Obj, get_path, key_of, name_of, namespace_of, owner_ref, spec_of, status_of
from kingress.plan import trust
from kingress.plan.addresses import Frontend
from kingress.plan.listeners import Listener, admits
from kingress.plan.model import Port, RoutingPlan, Unusable
from kingress.plan.sites import site_of
from kingress.routing.certificates import Pair
from kingress.routing.messages import GatewayOrigin

LISTENERS_MAX = 1024
"""The most listeners of a Gateway with all its ListenerSets."""


class Parent(NamedTuple):
    """A Gateway or a ListenerSet, as routes see it."""

    obj: Obj
    gateway: str
    listeners: list[Listener]
    """Empty for a ListenerSet that its Gateway refuses."""


class Gateway:
    """One Gateway during a planning pass."""

    def __init__(self, plan: RoutingPlan, obj: Obj) -> None:
        self._plan = plan
        self.obj = obj
        self._by_port: dict[Port, list[Listener]] = defaultdict(list)
        self._ports: set[Port] = set()
        """The ports of the accepted listeners."""
        self._sets: list[Parent] = []
        self._addresses = [one.get('value') or None for one in spec_of(obj).get('addresses') or [{}]]
        """The addresses that the Gateway asks for. None stands for any."""
        self.own = self._add_listeners(obj)

    def add_set(self, obj: Obj) -> Parent:
        """Add the listeners of a ListenerSet if the Gateway allows it. Earlier ones win conflicts."""
        namespaces = {'from': 'None'} | (get_path(self.obj, 'spec.allowedListeners.namespaces') or {})
        if not admits(self._plan, namespaces, self.obj, obj):
            refusal = ConditionVerdict(
                False, 'NotAllowed', "the Gateway's allowedListeners do not admit this namespace"
            )
        elif not self._accepted().holds:
            refusal = ConditionVerdict(False, 'ParentNotAccepted', 'the Gateway is not accepted')
        elif sum(map(len, self._by_port.values())) + len(obj['spec']['listeners']) > LISTENERS_MAX:
            refusal = ConditionVerdict(
                False, 'TooManyListeners', f'a Gateway may have {LISTENERS_MAX} listeners in all'
            )
        else:
            self._sets.append(self._add_listeners(obj))
            return self._sets[-1]
        refused = Parent(obj, key_of(self.obj), [])
        self._plan.set_status(LISTENERSETS, obj, self._status(refused, {'Accepted': refusal, 'Programmed': refusal}))
        return refused

    def _add_listeners(self, owner: Obj) -> Parent:
        listeners = [Listener(self._plan, spec, owner=owner, gateway=self.obj) for spec in owner['spec']['listeners']]
        fitting = []
        for listener in listeners:
            lost = listener.conflict(self._by_port[listener.port])
            if lost:
                listener.accepted = lost
            else:
                fitting.append(listener)
        for listener in fitting:  # within one object, a conflict has no winner
            listener.accepted = listener.conflict(fitting) or listener.accepted
            self._by_port[listener.port].append(listener)
        ports = {one.port for one in listeners if one.accepted.holds} - self._ports
        try:
            self._plan.shares.take(self.obj, 'ports', len(ports) * len(self._addresses))
            self._ports |= ports
        except ValueError as e:
            for listener in listeners:
                listener.accepted = ConditionVerdict(False, 'PortUnavailable', str(e))
        return Parent(owner, key_of(self.obj), listeners)

    def _accepted(self) -> ConditionVerdict:
        addresses = spec_of(self.obj).get('addresses') or ()
        if get_path(self.obj, 'spec.infrastructure.parametersRef'):
            return ConditionVerdict(False, 'InvalidParameters', 'this controller takes no parametersRef')
        if any(address.get('type', 'IPAddress') != 'IPAddress' for address in addresses):
            return ConditionVerdict(False, 'UnsupportedAddress', 'spec.addresses must have the type IPAddress')
        return _summary(self.own, [one for one in self.own.listeners if not one.accepted.holds])

    def _identity(self) -> tuple[Pair | None, ConditionVerdict]:
        """The certificate that the Gateway presents to backends, and its condition ResolvedRefs."""
        ref = get_path(self.obj, 'spec.tls.backend.clientCertificateRef')
        try:
            pair = trust.certificate(self._plan, self.obj, ref, 'InvalidClientCertificateRef').pair if ref else None
        except Unusable as e:
            return None, e.verdict
        bad = ', '.join(one.spec['name'] for one in self.own.listeners if not one.resolved.holds)
        return pair, ConditionVerdict(
            False, 'ListenersNotResolved', f'see the listeners {bad}'
        ) if bad else ConditionVerdict()

    def _frontends(self) -> list[Frontend]:
        """A Service for each address, unless the Gateway is not accepted."""
        return [
            Frontend(self._plan, self.obj, _service_metadata(self.obj, number), self._ports, loadBalancerIP=address)
            for number, address in enumerate(self._addresses if self._accepted().holds else (), 1)
        ]

    async def _serve(self, frontends: list[Frontend], identity: Pair | None) -> ConditionVerdict:
        """Serve all usable listeners. Returns the condition Programmed."""
        if not frontends:
            return ConditionVerdict(False, 'Invalid', 'the Gateway is not accepted')
        served = []
        for port, listeners in self._by_port.items():
            usable = [one for one in listeners if one.usable]
            if not usable:
                continue
            site = await site_of(self._plan, listeners, identity)
            for frontend in frontends:
                origin = GatewayOrigin('https' if site.certificates else 'http', port.number, frontend.port)
                problem = frontend.serve(port, replace(site, origin=origin))
                if problem:
                    for listener in usable:
                        listener.accepted = ConditionVerdict(False, 'PortUnavailable', problem)
                else:
                    served += frontend.printed(port)
        for address, frontend in zip(self._addresses, frontends, strict=True):
            if not frontend.entries:
                reason = 'AddressNotUsable' if frontend.refusal and address else 'AddressNotAssigned'
                return ConditionVerdict(False, reason, frontend.refusal or 'waiting for a load balancer address')
        if not served:
            return ConditionVerdict(False, 'Invalid', 'no listener can be served; see their conditions')
        return ConditionVerdict(message=f'listening at {", ".join(served)}')

    async def finish(self) -> None:
        """Serve the Gateway and compute all statuses. Call it after all routes are attached."""
        identity, resolved = self._identity()
        frontends = self._frontends()
        programmed = await self._serve(frontends, identity)
        verdicts = {'Accepted': self._accepted(), 'Programmed': programmed, 'ResolvedRefs': resolved}
        if any(one.get('mode') == trust.INSECURE for one in trust.client_validations(self.obj).values()):
            text = 'clients without a valid certificate are admitted'
            verdicts['InsecureFrontendValidationMode'] = ConditionVerdict(True, 'ConfigurationChanged', text)
        status = self._status(self.own, verdicts)
        attached = [one for one in self._sets if self._finish_set(one, programmed)]
        if 'allowedListeners' in self.obj['spec']:  # the CRDs of an older Gateway API have neither field
            status['attachedListenerSets'] = len(attached)
        entries = [entry for frontend in frontends for entry in frontend.entries]
        if entries:
            status['addresses'] = [{'type': 'IPAddress', 'value': entry['ip']} for entry in entries[:16]]
        self._plan.set_status(GATEWAYS, self.obj, status)

    def _finish_set(self, parent: Parent, gateway: ConditionVerdict) -> bool:
        """Set the status of a ListenerSet, and return whether it is accepted."""
        accepted = _summary(parent, [one for one in parent.listeners if not one.usable])
        programmed = (
            ConditionVerdict() if gateway.holds else ConditionVerdict(False, 'Pending', 'the Gateway is not programmed')
        )
        verdicts = {'Accepted': accepted, 'Programmed': programmed if accepted.holds else accepted}
        self._plan.set_status(LISTENERSETS, parent.obj, self._status(parent, verdicts))
        return accepted.holds

    def _status(self, parent: Parent, verdicts: dict[str, ConditionVerdict]) -> Obj:
        return {
            'conditions': build_conditions(
                parent.obj, status_of(parent.obj).get('conditions'), verdicts, self._plan.now
            ),
            'listeners': [listener.status(verdicts['Programmed']) for listener in parent.listeners],
        }


def _summary(parent: Parent, invalid: list[Listener]) -> ConditionVerdict:
    """The condition Accepted, which holds while one listener is valid."""
    text = '; '.join(f'{one.spec["name"]}: {one.problem}' for one in invalid)
    return (
        ConditionVerdict(len(invalid) < len(parent.listeners), 'ListenersNotValid', text)
        if invalid
        else ConditionVerdict()
    )


def _service_metadata(gateway: Obj, number: int) -> Obj:
    suffix = '-kubeling' if number == 1 else f'-kubeling-{number}'
    name = name_of(gateway)
    extra = {key: value for key, value in (spec_of(gateway).get('infrastructure') or {}).items() if value}
    labels = extra.get('labels', {}) | ({f'{GROUP}/gateway-name': name} if len(name) < 64 else {})
    if not re.fullmatch(r'[a-z][a-z0-9-]{0,62}', name + suffix):
        name = f'gateway-{hashlib.sha256(name.encode()).hexdigest()[:16]}'
    return {
        **extra,
        'labels': labels,
        'name': name + suffix,
        'namespace': namespace_of(gateway),
        'ownerReferences': [owner_ref(gateway, GATEWAYS)],
    }
