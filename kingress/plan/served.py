"""The hosts that the ingress itself serves. An `auth-url` with such a host needs neither DNS nor a connection."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from functools import cached_property

from kcore.meta.objects import Obj, annotations_of, namespace_of, spec_of
from kingress.plan.specs import PREFIX, SPECIAL, hosts_of, paths_of
from kingress.routing.messages import Malformed, Request
from kingress.routing.paths import normalise_path, percent_decoded
from kingress.routing.patterns import covering_pattern
from kingress.routing.table import HostRules, RoutingRule, host_patterns

ROOT = b''
"""The start of the path `/` and of a default backend."""


class Served:
    """Finds the rule for a request to an authentication service. Neither a client nor a tenant may choose it."""

    def __init__(self, ingresses: Sequence[Obj], ports: Collection[int], hosts: Mapping[bytes, HostRules]) -> None:
        """hosts: the routing table. It is complete before the first request."""
        self._ingresses = ingresses
        self.ports = ports
        self._hosts = hosts

    @cached_property
    def claims(self) -> dict[bytes, dict[str, set[bytes]]]:
        """By host and namespace, the starts of the paths that could answer. Those with an `auth-url` cannot."""
        found: dict[bytes, dict[str, set[bytes]]] = defaultdict(dict)
        for ingress in self._ingresses:
            namespace = namespace_of(ingress)
            can_answer = f'{PREFIX}auth-url' not in annotations_of(ingress)
            for host in hosts_of(ingress):
                starts = found[host].setdefault(namespace, set())
                if can_answer and spec_of(ingress).get('defaultBackend'):
                    starts.add(ROOT)
            for host, entry in paths_of(ingress) if can_answer else ():
                found[host][namespace] |= _starts(entry.get('path') or '/')
        return dict(found)

    def find(self, request: Request, *, trusted: Collection[bytes], own: Collection[bytes]) -> RoutingRule | None:
        """The rule of the request's most specific host. Raises Malformed if several namespaces compete for it.

        trusted: the hosts that may answer. own: those of the protected Ingress, where `/` is the application's.
        """
        normalise_path(request)
        host = next((name for name in host_patterns(request.host, deep=False) if name in self._hosts), None)
        if host is None or host not in trusted:
            return None
        ignored = {ROOT} if host in own else set()
        path = request.path.lower()
        rivals = [starts for starts in self.claims.get(host, {}).values() if path.startswith((*starts - ignored,))]
        if len(rivals) > 1:
            raise Malformed('Ingresses of several namespaces serve the host and path of auth-url', 500)
        return self._hosts[host].find(request.path, request)


def _starts(path: str) -> set[bytes]:
    """What all requests for a path begin with, in lower case, whether it is read as text or as an expression."""
    if path == '/':
        return {ROOT}
    found = {percent_decoded(path).lower().rstrip(b'/') or b'/'}
    return found if SPECIAL.isdisjoint(path) else found | {covering_pattern(path.encode()).start or b'/'}
