"""The annotations of an Ingress that apply to a whole host: client certificates and TLS passthrough.

They bind the other Ingresses of their namespace, and take no traffic away from another namespace's older ones.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from kcore.meta.objects import Obj, key_of, namespace_of, spec_of, uid_of
from kingress.plan.annotations import Annotations
from kingress.plan.model import RoutingPlan
from kingress.plan.specs import ALL_REFUSED, PREFIX, hosts_of, paths_of
from kingress.routing.clients import ClientCheck
from kingress.routing.messages import Verifier
from kingress.routing.table import BackendProtocol, StreamRoute

Annotated = tuple[Obj, Annotations]


class HostSettings:
    """What the TLS handshake does for each host, and which hosts are closed."""

    def __init__(self, plan: RoutingPlan) -> None:
        self._plan = plan
        self.checks: dict[tuple[str, bytes], ClientCheck] = {}
        self.closed_by: dict[tuple[str, bytes], Obj] = {}
        """The Ingress that closes a host, by namespace and host."""
        self.verifiers: dict[bytes, Verifier | None] = {}
        self.streams: dict[bytes, StreamRoute | None] = {}

    async def collect(self, ingresses: Iterable[Annotated]) -> None:
        by_host: dict[bytes, list[Annotated]] = {}
        for ingress, notes in ingresses:
            for host in hosts_of(ingress) or [b'']:
                by_host.setdefault(host, []).append((ingress, notes))
        for host, sharing in by_host.items():
            await self._plan.pause()
            for ingress, notes in sharing:
                self._add(host, ingress, notes, sharing)
        if self.verifiers:  # a wildcard's setting does not apply to hosts with rules of their own
            self.verifiers = dict.fromkeys(by_host) | self.verifiers
        if self.streams:
            self.streams = dict.fromkeys(by_host) | self.streams

    def is_protected_by_others(self, ingress: Obj, notes: Annotations) -> bool:
        """Whether another Ingress demands client certificates for one of this one's hosts, or closes one."""
        for host in hosts_of(ingress):
            key = namespace_of(ingress), host
            is_checked = self.checks.get(key, notes.client_check) is not notes.client_check
            if is_checked or self.closed_by.get(key, ingress) is not ingress:
                return True
        return False

    def _add(self, host: bytes, ingress: Obj, notes: Annotations, sharing: Sequence[Annotated]) -> None:
        key = namespace_of(ingress), host
        check = notes.client_check
        try:
            if check and check.mode != 'off':
                self.checks.setdefault(key, check)
                if self.verifiers.setdefault(host, check.verifier) != check.verifier:
                    raise ValueError(
                        f'{PREFIX}auth-tls-secret: an older Ingress has other CA certificates for its host'
                    )
            if notes.passthrough and host not in self.streams and uid_of(ingress) not in self._plan.closed:
                self.streams[host] = self._passthrough(host, ingress, notes, sharing)
        except ValueError as e:
            self._plan.close(ingress, 'InvalidAnnotation', f'{e}. {ALL_REFUSED}')
        if notes.closes_hosts or (notes.passthrough and uid_of(ingress) in self._plan.closed):
            self.closed_by[key] = ingress

    def _passthrough(self, host: bytes, ingress: Obj, notes: Annotations, sharing: Sequence[Annotated]) -> StreamRoute:
        """The backend of the host's path `/`, as in ingress-nginx. Raises ValueError."""
        name = f'{PREFIX}ssl-passthrough'
        namespace = namespace_of(ingress)
        roots = (one['backend'] for own, one in paths_of(ingress) if own == host and (one.get('path') or '/') == '/')
        service = next(roots, spec_of(ingress).get('defaultBackend') or {}).get('service')
        if not host or not service:
            raise ValueError(f'{name}: each rule needs a host, and a Service for the path /')
        if namespace_of(sharing[0][0]) != namespace:
            raise ValueError(f'{name}: an older Ingress of another namespace serves {host.decode()}')
        for other, theirs in sharing:
            protects = theirs.authenticates or (other is not ingress and theirs.sources)
            if namespace_of(other) == namespace and (protects or uid_of(other) in self._plan.closed):
                raise ValueError(f'{name}: it would bypass a protection of Ingress {key_of(other)}')
        port = service['port'].get('number') or service['port']['name']
        backend = self._plan.backend(f'{namespace}/{service["name"]}', port)
        return StreamRoute((replace(backend, wire=BackendProtocol(http=False)),), guards=notes.sources)
