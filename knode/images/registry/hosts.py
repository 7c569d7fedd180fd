"""The endpoints of a registry: its mirrors, and whether they may do without verified TLS."""

import asyncio
import socket
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from yarl import URL

from kcore.ip import IPRange, ip_address, ip_range
from knode.images.reference import DOCKER_HUB
from knode.node.localhost import is_below_localhost

HUB_ADDRESS = 'registry-1.docker.io'


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A server from which images are pulled: an image registry, or one of its mirrors."""

    url: URL
    """The endpoint's base URL. A mirror's path comes before the repository's name."""
    host: str
    """The host whose credentials are used. A mirror never receives those of the mirrored registry."""
    stands_for: str = ''
    """The mirrored registry."""

    @classmethod
    def of(cls, host: str, scheme: str) -> Endpoint:
        """The endpoint of a registry itself. host: as in image names."""
        address = HUB_ADDRESS if host == DOCKER_HUB else host
        return cls(URL(f'{scheme}://{address}'), host)


@dataclass(frozen=True, slots=True)
class Hosts:
    """A node's settings for image registries. mirrors: the URLs to try, in order, before each host."""

    mirrors: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    insecure: frozenset[str] = frozenset()
    """Hosts (with their port, if any) whose certificate is not verified, and that may use plain HTTP."""
    networks: tuple[IPRange, ...] = ()
    """The networks in which every host is insecure."""
    is_in_networks: Mapping[str, bool] = field(default_factory=dict)
    """For each host name that has been looked up, whether it lies in the insecure `networks`."""

    @classmethod
    def of(cls, mirrors: Mapping[str, str], insecure: Collection[str]) -> Hosts:
        """Build the settings from flags, in which several mirror URLs of one host are separated by blanks."""
        networks = tuple(network for network in map(network_of, insecure) if network is not None)
        return cls({host: tuple(urls.split()) for host, urls in mirrors.items()}, frozenset(insecure), networks)

    def endpoints(self, host: str) -> tuple[Endpoint, ...]:
        mirrors = [URL(text if '://' in text else f'https://{text}') for text in self.mirrors.get(host, ())]
        plain = Endpoint.of(host, 'http')
        own = plain if self.plain(plain.url) else Endpoint.of(host, 'https')
        return (*(Endpoint(url, host_of(url), host) for url in mirrors), own)

    async def resolved(self, url: URL) -> Hosts:
        """Look up a URL's host, and return a copy of these settings that knows whether it is in `networks`.

        It is if all its addresses are, because a connection may go to any of them. Source: isCIDRMatch in moby.
        """
        name = url.raw_host or ''
        if not self.networks or name in self.is_in_networks:
            return self
        try:
            addresses = [ip_address(text) for text in await addresses_of(name)]
        except OSError, UnicodeError:  # the request reports it, unless a proxy knows the name
            addresses = []
        inside = [any(address in network for network in self.networks) for address in addresses]
        return replace(self, is_in_networks={**self.is_in_networks, name: bool(inside) and all(inside)})

    def is_listed(self, url: URL) -> bool:
        """Whether the URL's host is named in `insecure`. The default port may be left out there."""
        return url.authority in self.insecure or host_of(url) in self.insecure

    def is_insecure(self, url: URL) -> bool:
        """Whether the URL's host is listed, or `resolved` has found it in an insecure network."""
        return self.is_listed(url) or self.is_in_networks.get(url.raw_host or '', False)

    def may_have_either_scheme(self, endpoint: Endpoint) -> bool:
        """Whether both HTTPS and HTTP are tried. A mirror has only the scheme of its URL.

        A name below `.localhost` may be that of an Ingress, with a certificate that the machine trusts.
        """
        url = endpoint.url
        return not endpoint.stands_for and (self.is_insecure(url) or is_below_localhost(url.host or ''))

    def plain(self, url: URL) -> bool:
        """Whether HTTP without TLS is allowed."""
        return self.is_insecure(url) or is_local(url.host or '')


async def addresses_of(name: str) -> list[str]:
    """Look up a host name. Raises OSError.

    It has no deadline but the resolver's own, which repeats a question only after 5 s by default (resolv.conf(5)).
    """
    asked = 'localhost' if is_below_localhost(name) else name
    rows = await asyncio.get_running_loop().getaddrinfo(asked, None, type=socket.SOCK_STREAM)
    return [str(row[4][0]) for row in rows]


def network_of(text: str) -> IPRange | None:
    """The network that an entry of `--insecure-registry` names in CIDR notation; None for any other entry."""
    try:
        return ip_range(text, strict=False) if '/' in text else None
    except ValueError:
        return None


def host_of(url: URL) -> str:
    """`host[:port]` as in image names, without the scheme's usual port."""
    return url.host_port_subcomponent or ''


def is_local(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == 'localhost' or is_below_localhost(host)
