"""The backendRefs of a route of any kind."""

from dataclasses import replace

from kcore.contracts.ingress import ConditionVerdict
from kcore.meta.objects import Obj, spec_of
from kingress.plan.model import RoutingPlan, Unusable
from kingress.plan.policies import Policies, Policy
from kingress.routing.table import Backend, BackendProtocol, StreamRoute


class BackendRefs:
    """Resolves the backends of one route, and collects what its status needs."""

    def __init__(self, plan: RoutingPlan, route: Obj, policies: Policies) -> None:
        self._plan = plan
        self._route = route
        self._policies = policies
        self.resolved = ConditionVerdict()
        self.policies: set[Policy] = set()
        """The BackendTLSPolicies of the route's Services."""

    def http(self, ref: Obj) -> Backend | None:
        """The backend of an HTTPRoute or GRPCRoute; None if it cannot be used."""
        found = self._resolve(ref)
        if found and self._route['kind'] == 'GRPCRoute':
            found = replace(found, wire=found.wire._replace(http2=True))
        return self._secured(found) if found else None

    def stream(self, *, terminates: bool) -> StreamRoute:
        """The backends of a TCPRoute, TLSRoute or UDPRoute. Policies apply only after TLS has been terminated."""
        backends = []
        for rule in spec_of(self._route).get('rules') or ():
            for ref in rule.get('backendRefs') or ():
                backend = replace(self._resolve(ref) or Backend(), wire=BackendProtocol(http=False))
                if terminates:
                    backend = self._secured(backend) or Backend()
                backends.append(replace(backend, weight=ref.get('weight', 1)))
        return StreamRoute(tuple(backend for backend in backends if backend.weight), terminates)

    def _resolve(self, ref: Obj) -> Backend | None:
        protocol = 'UDP' if self._route['kind'] == 'UDPRoute' else 'TCP'
        try:
            if ref.get('group') or ref.get('kind', 'Service') != 'Service':
                raise Unusable('InvalidKind', f'backendRef {ref["name"]} is not a Service')
            key = self._plan.referenced(self._route, ref, 'Service')
            if 'port' not in ref:
                raise Unusable('BackendNotFound', f'backendRef {ref["name"]} needs a port')
            # An alias would avoid ReferenceGrants.
            return self._plan.backend(key, ref['port'], alias=False, protocol=protocol)
        except Unusable as e:
            self.resolved = e.verdict
            return None

    def _secured(self, backend: Backend) -> Backend | None:
        self.policies |= self._policies.of_service[backend.service]
        try:
            trust = self._policies.trust(backend.service, backend.port)
        except ValueError as e:
            self._plan.warn(self._route, 'InvalidBackendTLSPolicy', str(e))
            return None
        return replace(backend, wire=backend.wire._replace(tls=True, trust=trust)) if trust else backend
