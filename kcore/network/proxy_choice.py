"""Chooses the proxy for a call to another server.

Go's rules exempt only `localhost`, loopback addresses and NO_PROXY, which the installers of Kubernetes fill with the
cluster's addresses. We have no such installer, so a host that leads to this machine or into the cluster is exempt too.
"""

import asyncio
import socket
from collections.abc import Callable

from yarl import URL

from kcore.env import Clock
from kcore.ip import family_of, is_loopback, parse_ip
from kcore.network.proxies import Proxies

LOOKUP_S = 0.5
"""A name that takes longer to resolve is left to the proxy. Behind one, outside names may never resolve."""
REMEMBERED_S = 30.0
"""How long it is remembered whether a host is exempt."""
HOSTS_MAX = 256


class ProxyChoice:
    """The proxies of one client. It reads the environment once, as Go does."""

    def __init__(self, clock: Clock, in_cluster: Callable[[str], bool] | None = None, *, fixed: str = '') -> None:
        """Read the environment's proxies.

        `in_cluster` says whether a name or an address belongs to the cluster. `fixed` is a kubeconfig's `proxy-url`,
        which applies to every host.
        """
        self._clock = clock
        self._in_cluster = in_cluster
        self._fixed = fixed
        self._proxies = Proxies.of_environment()
        self._known: dict[str, tuple[float, bool]] = {}
        """For each host, the time until which the verdict holds, and whether it is exempt."""
        self._lookups = asyncio.Lock()
        """Concurrent calls share one lookup, because each occupies a thread until the resolver gives up."""

    @property
    def has_proxy(self) -> bool:
        return bool(self._fixed or self._proxies.http or self._proxies.https)

    async def proxy_for(self, url: URL) -> str:
        """The URL of the proxy; empty for a direct connection."""
        if self._fixed:
            return self._fixed
        host = url.raw_host or ''
        proxy = self._proxies.proxy_for(url.scheme, host, url.port)
        return '' if not proxy or await self._is_exempt(host) else proxy

    async def _is_exempt(self, host: str) -> bool:
        if not self._is_known(host):
            async with self._lookups:
                if not self._is_known(host):
                    await self._look_up(host)
        return self._known[host][1]

    def _is_known(self, host: str) -> bool:
        return host in self._known and self._clock.monotonic() < self._known[host][0]

    async def _look_up(self, host: str) -> None:
        is_exempt = self._is_near(host) or any(map(self._is_near, await addresses_of(host)))
        if len(self._known) >= HOSTS_MAX:
            self._known.clear()
        self._known[host] = self._clock.monotonic() + REMEMBERED_S, is_exempt

    def _is_near(self, host: str) -> bool:
        return _is_own_address(host) or (self._in_cluster is not None and self._in_cluster(host))


async def addresses_of(host: str) -> list[str]:
    """The addresses of a name; none if it does not resolve in time, or is an address itself."""
    if parse_ip(host) is not None:
        return []
    try:
        async with asyncio.timeout(LOOKUP_S):
            found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError:
        return []
    return [str(address[0]) for *_, address in found]


def _is_own_address(host: str) -> bool:
    """Whether a host is an address of this machine. The route to such an address starts at the same address."""
    address = parse_ip(host)
    if address is None:
        return False
    if is_loopback(host) or address.is_unspecified:
        return True
    try:
        with socket.socket(family_of(address).domain, socket.SOCK_DGRAM) as probe:
            probe.connect((host, 1))  # this only chooses the route, and sends nothing
            return parse_ip(probe.getsockname()[0]) == address
    except OSError:  # there is no route
        return False
