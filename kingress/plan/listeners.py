"""A listener of a Gateway or of a ListenerSet: its validity, its conflicts and its status.

Source: kubernetes-sigs/gateway-api, apis/v1/gateway_types.go, for the conditions and their reasons.
"""

from collections.abc import Iterable

from kcore.contracts.ingress import GROUP, ConditionVerdict, build_conditions
from kcore.meta.gvk import NAMESPACES
from kcore.meta.objects import Obj, get_path, labels_of, namespace_of, spec_of, status_of
from kcore.meta.selectors import SelectorError, from_label_selector
from kingress.plan import trust
from kingress.plan.model import Port, RoutingPlan, Unusable
from kingress.plan.rules import Entry
from kingress.routing import certificates
from kingress.routing.clients import ANY_CLIENT_MODE, ClientCheck
from kingress.routing.messages import Verifier
from kingress.routing.table import StreamRoute, host_patterns

ROUTE_KINDS = {
    'HTTP': ('HTTPRoute', 'GRPCRoute'),
    'HTTPS': ('HTTPRoute', 'GRPCRoute'),
    'TLS': ('TLSRoute',),
    'TCP': ('TCPRoute',),
    'UDP': ('UDPRoute',),
}
"""The kinds of routes by a listener's protocol."""


def admits(plan: RoutingPlan, namespaces: Obj, owner: Obj, obj: Obj) -> bool:
    """Whether the `namespaces` of an owner's allowedRoutes or allowedListeners include that of an object."""
    namespace = namespace_of(obj)
    match namespaces.get('from', 'Same'):
        case 'Same':
            return namespace == namespace_of(owner)
        case 'Selector':
            labels = labels_of(plan.get(NAMESPACES, namespace) or {})
            try:
                return from_label_selector(namespaces.get('selector')).matches(labels)
            except SelectorError as e:
                plan.warn(owner, 'InvalidSelector', f'{e}. It selects no namespace')
    return namespaces.get('from') == 'All'


class Listener:
    """One listener, with the routes that are attached to it."""

    def __init__(self, plan: RoutingPlan, spec: Obj, *, owner: Obj, gateway: Obj) -> None:
        """owner: the Gateway or ListenerSet that lists it."""
        self._plan = plan
        self._owner = owner
        self.spec = spec
        self.protocol: str = spec['protocol']
        self.port = Port(spec['port'], 'UDP' if self.protocol == 'UDP' else 'TCP')
        self.host: bytes = b'' if self.protocol in {'TCP', 'UDP'} else spec.get('hostname', '').encode()
        self.family = 'TLS' if self.protocol == 'HTTPS' else self.protocol
        """Listeners may share a port if they have the same family."""
        self.terminates = self.family == 'TLS' and get_path(spec, 'tls.mode') != 'Passthrough'
        self.kinds: list[str] = []
        self.certificates: dict[bytes, certificates.ServerContext] = {}
        self.client_check: ClientCheck | None = None
        self.routes: set[str] = set()
        self.entries: list[tuple[bytes, Entry]] = []
        self.streams: list[tuple[bytes, int, StreamRoute]] = []
        """Each host name of a route, with the length of the name as the route has it, and the route's backends."""
        self.overlaps = False
        self.accepted = self.resolved = ConditionVerdict()
        try:
            self._check()
            self._check_clients(gateway)
        except Unusable as e:
            self.accepted = e.verdict
        try:
            if self.terminates:
                self.certificates = self._certificates()
        except ValueError as e:
            self.resolved = (
                e.verdict if isinstance(e, Unusable) else ConditionVerdict(False, 'InvalidCertificateRef', str(e))
            )

    @property
    def usable(self) -> bool:
        return self.accepted.holds and bool(self.kinds) and (not self.terminates or bool(self.certificates))

    @property
    def problem(self) -> str:
        """Why the listener is not usable."""
        return self.resolved.message if self.accepted.holds else self.accepted.message

    def _check(self) -> None:
        spec = self.spec
        supported = ROUTE_KINDS.get(self.protocol)
        if not supported:
            raise Unusable('UnsupportedProtocol', f'the supported protocols are {", ".join(ROUTE_KINDS)}')
        asked = get_path(spec, 'allowedRoutes.kinds') or [{'kind': kind} for kind in supported]
        self.kinds = [k['kind'] for k in asked if k.get('group', GROUP) == GROUP and k['kind'] in supported]
        if len(self.kinds) < len(asked):
            self.resolved = ConditionVerdict(
                False, 'InvalidRouteKinds', f'{self.protocol} takes {" and ".join(supported)}'
            )
        try:
            from_label_selector(get_path(spec, 'allowedRoutes.namespaces.selector'))
        except SelectorError as e:
            raise Unusable('UnsupportedValue', f'allowedRoutes.namespaces.selector: {e}') from None
        if get_path(spec, 'tls.options'):
            self.accepted = ConditionVerdict(message='tls.options are not supported, and are ignored')
        if 'tls' in spec and self.family != 'TLS':
            raise Unusable('UnsupportedValue', 'tls needs the protocol HTTPS or TLS')
        if self.protocol == 'HTTPS' and not self.terminates:
            raise Unusable('UnsupportedValue', 'the mode Passthrough needs the protocol TLS')
        if spec.get('hostname') and not self.host:
            raise Unusable('UnsupportedValue', f'a {self.protocol} listener cannot have a hostname')
        if get_path(spec, 'tls.frontendValidation'):
            raise Unusable('UnsupportedValue', "tls.frontendValidation has become the Gateway's spec.tls.frontend")

    def _check_clients(self, gateway: Obj) -> None:
        validations = trust.client_validations(gateway)
        validation = validations.get(self.port.number, validations[None])
        if not validation or not self.terminates:
            return
        if self.protocol != 'HTTPS':
            self.accepted = ConditionVerdict(
                message='spec.tls.frontend applies only to HTTPS, so clients need no certificate'
            )
            return
        refs = validation['caCertificateRefs']
        authorities, resolved = trust.authorities(self._plan, gateway, refs, 'InvalidCACertificateKind')
        if not resolved.holds:
            self.resolved = resolved
        if not authorities:
            raise Unusable('NoValidCACertificate', resolved.message)
        strict = validation.get('mode') != trust.INSECURE
        verifier = Verifier(authorities, strict=strict)
        self.client_check = ClientCheck(verifier, 'on' if strict else ANY_CLIENT_MODE, passes_certificate=True)

    def _certificates(self) -> dict[bytes, certificates.ServerContext]:
        """The listener's certificates. The first is its default, and further ones serve the names that they contain."""
        found: dict[bytes, certificates.ServerContext] = {}
        http = self.protocol == 'HTTPS'
        for ref in get_path(self.spec, 'tls.certificateRefs') or ():
            context = trust.certificate(self._plan, self._owner, ref, 'InvalidCertificateRef', http=http)
            names = map(str.encode, certificates.names(context.pair[0])) if found else [self.host]
            found = {name: context for name in names if self.host in host_patterns(name)} | found
        if not found:
            raise ValueError('a listener that terminates TLS needs tls.certificateRefs')
        return found

    def conflict(self, rivals: Iterable[Listener]) -> ConditionVerdict | None:
        """Why this listener cannot be told apart from one of these; None if it can."""
        for other in rivals:
            if other is self or other.port != self.port or not {self.protocol, other.protocol} <= ROUTE_KINDS.keys():
                continue
            name = f'listener {other.spec["name"]}' if other._owner is self._owner else 'a listener with precedence'
            if other.family != self.family:
                return ConditionVerdict(False, 'ProtocolConflict', f'{name} has another protocol on this port')
            if other.host == self.host:
                return ConditionVerdict(False, 'HostnameConflict', f'{name} has the same port and host name')
        return None

    def allows(self, route: Obj) -> bool:
        namespaces = get_path(self.spec, 'allowedRoutes.namespaces') or {}
        return route['kind'] in self.kinds and admits(self._plan, namespaces, self._owner, route)

    def common_hosts(self, route: Obj) -> dict[bytes, bytes]:
        """The host names that a route and this listener share, each with the route's name that matches it.

        Of an overlapping pair, the more specific name is shared.
        """
        hosts = [name.encode() for name in spec_of(route).get('hostnames') or ['']]
        shared = {host: host for host in hosts if self.host in host_patterns(host)}
        for name in host_patterns(self.host):
            if name in hosts:
                shared.setdefault(self.host, name)
        return shared

    def status(self, gateway: ConditionVerdict) -> Obj:
        """The listener's status. gateway: whether the Gateway is programmed."""
        programmed = ConditionVerdict() if gateway.holds else ConditionVerdict(False, 'Pending', gateway.message)
        conflicted = self.accepted.reason.endswith('Conflict')
        if not self.usable:
            programmed = self.accepted if conflicted else ConditionVerdict(False, 'Invalid', self.problem)
        verdicts = {
            'Accepted': self.accepted,
            'ResolvedRefs': self.resolved,
            'Programmed': programmed,
            'Conflicted': self.accepted._replace(holds=True) if conflicted else ConditionVerdict(False, 'NoConflicts'),
        }
        if self.overlaps:
            text = 'another listener of this port has an overlapping host name; misdirected requests get 421'
            verdicts['OverlappingTLSConfig'] = ConditionVerdict(True, 'OverlappingHostnames', text)
        old = {one['name']: one.get('conditions') for one in status_of(self._owner).get('listeners') or ()}
        return {
            'name': self.spec['name'],
            'supportedKinds': [{'group': GROUP, 'kind': kind} for kind in self.kinds],
            'attachedRoutes': len(self.routes),
            'conditions': build_conditions(self._owner, old.get(self.spec['name']), verdicts, self._plan.now),
        }
