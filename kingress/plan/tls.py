"""The certificates of Ingresses by server name.

A namespace that has a rule for a name supplies its certificate. Names that an Ingress merely lists come last.
Source of the choice within an Ingress: kubernetes/ingress-nginx, controller.go, extractTLSSecretName.
"""

from collections.abc import Sequence

from kcore.meta.objects import Obj, namespace_of, spec_of
from kingress.plan.model import RoutingPlan
from kingress.plan.specs import hosts_of
from kingress.routing import certificates
from kingress.routing.table import host_patterns

Contexts = dict[bytes, certificates.ServerContext]
ROUTED, COVERED, LISTED = range(3)


class Certificates:
    """Collects the TLS contexts of all Ingresses by host name."""

    def __init__(self, plan: RoutingPlan) -> None:
        self._plan = plan
        self.secure: set[bytes] = set()
        """The host names for which an Ingress asks for TLS."""
        self._offers: list[tuple[int, bytes, str, certificates.ServerContext]] = []

    async def choose(self, ingresses: Sequence[Obj]) -> Contexts:
        routed = {(namespace_of(ingress), host) for ingress in ingresses for host in hosts_of(ingress)}
        for ingress in ingresses:
            with self._plan.alone(ingress):
                await self._offer(ingress, routed)
        chosen: Contexts = {}
        owners: dict[bytes, str] = {}
        for rank, name, namespace, context in sorted(self._offers, key=lambda offer: offer[0]):
            if rank != LISTED:
                owners.setdefault(name, namespace)
            elif owners.get(b'*.' + name.partition(b'.')[2], namespace) != namespace:
                continue
            chosen.setdefault(name, context)
        return chosen

    async def _offer(self, ingress: Obj, routed: set[tuple[str, bytes]]) -> None:
        plan = self._plan
        namespace = namespace_of(ingress)
        hosts = hosts_of(ingress)
        listed: Contexts = {}
        covered: Contexts = {}
        rest: Contexts = {}
        for entry in spec_of(ingress).get('tls') or ():
            await plan.pause()
            names = [host.encode() for host in entry.get('hosts') or ()]
            self.secure.update(names)
            key = f'{namespace}/{entry.get("secretName")}'
            try:
                if entry.get('secretName'):
                    context = plan.certificate(key)
                    for name in names:
                        listed.setdefault(name, context)
                    if not names:
                        rest.setdefault(b'', context)
                    for text in certificates.names(plan.secret(key, 'tls.crt')) if hosts else ():
                        covered.setdefault(text.lower().encode(), context)
            except ValueError as e:
                plan.warn(ingress, 'InvalidCertificate', f'{e}. The default certificate is served')
        if not all(entry.get('hosts') for entry in spec_of(ingress).get('tls') or ()):
            self.secure.update(filter(None, hosts))
        for name, context in listed.items():
            self._offers.append((ROUTED if (namespace, name) in routed else LISTED, name, namespace, context))
        for host in hosts or [b'']:
            fitting = (
                known[n] for known in (listed, covered, rest) for n in host_patterns(host, deep=False) if n in known
            )
            found = next(fitting, None)
            if found:
                self._offers.append((COVERED, host, namespace, found))
                self.secure.update([host] if host else [])
