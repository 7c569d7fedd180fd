"""A Gateway and its listeners: validity, sites and status.

Source: kubernetes-sigs/gateway-api, conformance/tests/gateway-*.go, for the conditions and their reasons.
"""

from __future__ import annotations

import hashlib
import re
import ssl
from collections import defaultdict

from kcore.contracts.ingress import GATEWAYS, GROUP, Verdict, conditions
from kcore.ip import join_address
from kcore.meta.gvk import NAMESPACES
from kcore.meta.objects import Obj, get_path, labels_of, name_of, namespace_of, owner_ref, spec_of, status_of
from kcore.meta.selectors import NOTHING, SelectorError, from_label_selector
from kingress.plan.addresses import Frontend
from kingress.plan.model import Plan, Unusable
from kingress.plan.rules import Entry
from kingress.routing import certificates
from kingress.routing.messages import Origin
from kingress.routing.table import Paths, Site, patterns

ROUTE_KINDS = 'HTTPRoute', 'GRPCRoute'
PROTOCOLS = 'HTTP', 'HTTPS'


class Listener:
    """One listener of a Gateway, with the routes that are attached to it."""

    def __init__(self, plan: Plan, gateway: Obj, spec: Obj) -> None:
        self._plan = plan
        self._gateway = gateway
        self.spec = spec
        self.port: int = spec['port']
        self.host: bytes = spec.get('hostname', '').encode()
        self.tls: bool = spec['protocol'] == 'HTTPS'
        self.kinds: list[str] = []
        self.certificates: dict[bytes, ssl.SSLContext] = {}
        self.routes: set[str] = set()
        self.entries: list[tuple[bytes, Entry]] = []
        self.accepted = self.resolved = Verdict()
        self._selector = NOTHING
        try:
            self._check()
        except Unusable as e:
            self.accepted = e.verdict
        try:
            if self.tls:
                self.certificates = self._certificates()
        except ValueError as e:
            self.resolved = e.verdict if isinstance(e, Unusable) else Verdict(False, 'InvalidCertificateRef', str(e))

    @property
    def usable(self) -> bool:
        return self.accepted.holds and bool(self.kinds) and (not self.tls or bool(self.certificates))

    def _check(self) -> None:
        spec = self.spec
        if spec['protocol'] not in PROTOCOLS or get_path(spec, 'tls.mode') == 'Passthrough':
            raise Unusable('UnsupportedProtocol', 'the supported protocols are HTTP, and HTTPS with mode Terminate')
        asked = get_path(spec, 'allowedRoutes.kinds') or [{'kind': kind} for kind in ROUTE_KINDS]
        self.kinds = [k['kind'] for k in asked if k.get('group', GROUP) == GROUP and k['kind'] in ROUTE_KINDS]
        if len(self.kinds) < len(asked):
            self.resolved = Verdict(False, 'InvalidRouteKinds', 'the supported kinds are HTTPRoute and GRPCRoute')
        try:
            self._selector = from_label_selector(get_path(spec, 'allowedRoutes.namespaces.selector'))
        except SelectorError as e:
            raise Unusable('UnsupportedValue', f'allowedRoutes.namespaces.selector: {e}') from None
        if get_path(spec, 'tls.options'):
            self.accepted = Verdict(message='tls.options are not supported, and are ignored')
        if 'tls' in spec and not self.tls:
            raise Unusable('UnsupportedValue', 'tls needs the protocol HTTPS')
        if self.tls and (get_path(self._gateway, 'spec.tls.frontend') or get_path(spec, 'tls.frontendValidation')):
            raise Unusable('UnsupportedValue', 'client certificates (spec.tls.frontend) are not supported')
        for other in self._gateway['spec']['listeners']:
            if other['name'] != spec['name'] and other['port'] == self.port and other['protocol'] in PROTOCOLS:
                if other['protocol'] != spec['protocol']:
                    raise Unusable('ProtocolConflict', f'listener {other["name"]} has another protocol on this port')
                if other.get('hostname') == spec.get('hostname'):
                    raise Unusable('HostnameConflict', f'listener {other["name"]} has the same port and host name')

    def _certificates(self) -> dict[bytes, ssl.SSLContext]:
        """The listener's certificates. The first is its default, and further ones serve the names that they contain."""
        found: dict[bytes, ssl.SSLContext] = {}
        for ref in get_path(self.spec, 'tls.certificateRefs') or ():
            if ref.get('group') or ref.get('kind', 'Secret') != 'Secret':
                raise ValueError('a certificateRef must be a Secret')
            key = self._plan.referenced(self._gateway, ref, 'Secret')
            context = self._plan.certificate(key)
            names = map(str.encode, certificates.names(self._plan.secret(key, 'tls.crt'))) if found else [self.host]
            found = {name: context for name in names if self.host in patterns(name)} | found
        if not found:
            raise ValueError('an HTTPS listener needs tls.certificateRefs')
        return found

    def allows(self, route: Obj) -> bool:
        namespace = namespace_of(route)
        match get_path(self.spec, 'allowedRoutes.namespaces.from'):
            case _ if route['kind'] not in self.kinds:
                return False
            case 'All':
                return True
            case 'Selector':
                return self._selector.matches(labels_of(self._plan.get(NAMESPACES, namespace) or {}))
        return namespace == namespace_of(self._gateway)

    def common_hosts(self, route: Obj) -> set[bytes]:
        """The host names that a route and this listener share: the more specific one of each overlapping pair."""
        hosts = [name.encode() for name in spec_of(route).get('hostnames') or ['']]
        narrower = {host for host in hosts if self.host in patterns(host)}
        return narrower | {self.host for host in hosts if host in patterns(self.host)}

    async def table(self) -> dict[bytes, Paths]:
        hosts: dict[bytes, Paths] = defaultdict(Paths)
        for host, entry in sorted(self.entries, key=lambda one: one[1].rank, reverse=True):
            await self._plan.pause()
            hosts[host].add(entry.kind, entry.path, entry.rule)
        return dict(hosts)

    def status(self, gateway: Verdict) -> Obj:
        """The listener's status. gateway: whether the Gateway is programmed."""
        programmed = Verdict() if gateway.holds else Verdict(False, 'Pending', gateway.message)
        if not self.usable:
            programmed = Verdict(False, 'Invalid', self.accepted.message or self.resolved.message)
        conflicted = self.accepted.reason.endswith('Conflict')
        verdicts = {
            'Accepted': self.accepted,
            'ResolvedRefs': self.resolved,
            'Programmed': programmed,
            'Conflicted': self.accepted._replace(holds=True) if conflicted else Verdict(False, 'NoConflicts'),
        }
        old = {one['name']: one.get('conditions') for one in status_of(self._gateway).get('listeners') or ()}
        return {
            'name': self.spec['name'],
            'supportedKinds': [{'group': GROUP, 'kind': kind} for kind in self.kinds],
            'attachedRoutes': len(self.routes),
            'conditions': conditions(self._gateway, old.get(self.spec['name']), verdicts, self._plan.now),
        }


class Gateway:
    """One Gateway during a planning pass."""

    def __init__(self, plan: Plan, obj: Obj) -> None:
        self._plan = plan
        self.obj = obj
        self.listeners = [Listener(plan, obj, spec) for spec in obj['spec']['listeners']]
        self._frontend: Frontend | None = None
        self._asked: str | None = next((a.get('value') or None for a in spec_of(obj).get('addresses') or ()), None)
        ports = {listener.port for listener in self.listeners if listener.accepted.holds}
        try:
            plan.shares.take(obj, 'ports', len(ports))
        except ValueError as e:
            for listener in self.listeners:
                listener.accepted = Verdict(False, 'PortUnavailable', str(e))
        if self._accepted().holds:
            self._frontend = Frontend(plan, obj, _service_metadata(obj), ports, loadBalancerIP=self._asked)

    def _accepted(self) -> Verdict:
        addresses = spec_of(self.obj).get('addresses') or ()
        if get_path(self.obj, 'spec.infrastructure.parametersRef'):
            return Verdict(False, 'InvalidParameters', 'this controller takes no parametersRef')
        if len(addresses) > 1 or any(address.get('type', 'IPAddress') != 'IPAddress' for address in addresses):
            return Verdict(False, 'UnsupportedAddress', 'spec.addresses may hold one address of type IPAddress')
        bad = [f'{one.spec["name"]}: {one.accepted.message}' for one in self.listeners if not one.accepted.holds]
        return Verdict(len(bad) < len(self.listeners), 'ListenersNotValid', '; '.join(bad)) if bad else Verdict()

    async def _serve(self, frontend: Frontend) -> Verdict:
        by_port: dict[int, list[Listener]] = defaultdict(list)
        for listener in self.listeners:
            if listener.usable:
                by_port[listener.port].append(listener)
        served = []
        for port, listeners in by_port.items():
            listeners.sort(key=lambda one: len(one.host))  # the certificates of more specific listeners win
            contexts = {name: context for one in listeners for name, context in one.certificates.items()}
            origin = Origin('https' if contexts else 'http', port, frontend.port)
            # An unusable listener keeps its host name, so that a wider one does not get its requests.
            tables: dict[bytes, dict[bytes, Paths]] = {one.host: {} for one in self.listeners if one.port == port}
            tables |= {one.host: await one.table() for one in listeners}
            site = Site(tables, contexts or None, origin=origin)
            problem = frontend.serve(port, site)
            if problem:
                for listener in listeners:
                    listener.accepted = Verdict(False, 'PortUnavailable', problem)
            else:
                served += [join_address(entry['ip'], frontend.port(port)) for entry in frontend.entries]
        if not frontend.entries:
            reason = 'AddressNotUsable' if frontend.refusal and self._asked else 'AddressNotAssigned'
            return Verdict(False, reason, frontend.refusal or 'waiting for a load balancer address')
        if not served:
            return Verdict(False, 'Invalid', 'no listener can be served; see their conditions')
        return Verdict(message=f'listening at {", ".join(served)}')

    async def finish(self) -> None:
        """Serve the Gateway and compute its status. Call it after all routes are attached."""
        obj = self.obj
        frontend = self._frontend
        programmed = (
            await self._serve(frontend) if frontend else Verdict(False, 'Invalid', 'the Gateway is not accepted')
        )
        verdicts = {'Accepted': self._accepted(), 'Programmed': programmed}
        if get_path(obj, 'spec.tls.backend.clientCertificateRef'):
            verdicts['ResolvedRefs'] = Verdict(
                False, 'InvalidClientCertificateRef', 'spec.tls.backend is not supported'
            )
        status = {
            'conditions': conditions(obj, status_of(obj).get('conditions'), verdicts, self._plan.now),
            'listeners': [listener.status(programmed) for listener in self.listeners],
        }
        if frontend and frontend.entries:
            status['addresses'] = [{'type': 'IPAddress', 'value': entry['ip']} for entry in frontend.entries[:16]]
        self._plan.set_status(GATEWAYS, obj, status)


def _service_metadata(gateway: Obj) -> Obj:
    name = name_of(gateway)
    extra = {key: value for key, value in (spec_of(gateway).get('infrastructure') or {}).items() if value}
    labels = extra.get('labels', {}) | ({f'{GROUP}/gateway-name': name} if len(name) < 64 else {})
    if not re.fullmatch(r'[a-z][a-z0-9-]{0,53}', name):
        name = f'gateway-{hashlib.sha256(name.encode()).hexdigest()[:16]}'
    return {
        **extra,
        'labels': labels,
        'name': f'{name}-kubeling',
        'namespace': namespace_of(gateway),
        'ownerReferences': [owner_ref(gateway, GATEWAYS)],
    }
