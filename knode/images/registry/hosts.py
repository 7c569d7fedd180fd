"""The endpoints of a registry: its mirrors, and whether they may do without verified TLS."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from yarl import URL

from knode.images.reference import DOCKER_HUB

HUB_ADDRESS = 'registry-1.docker.io'


@dataclass(frozen=True, slots=True)
class Endpoint:
    url: URL
    """The endpoint's base URL. A mirror's path comes before the repository's name."""
    host: str
    """The host whose credentials are used. A mirror never receives those of the mirrored registry."""
    stands_for: str = ''
    """The mirrored registry."""


@dataclass(frozen=True, slots=True)
class Hosts:
    """The node's settings. mirrors: host → URLs, tried in order before the host itself."""

    mirrors: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    insecure: frozenset[str] = frozenset()
    """Hosts (with their port, if any) whose certificate is not verified, and that may use plain HTTP."""

    @classmethod
    def of(cls, mirrors: Mapping[str, str], insecure: Iterable[str]) -> Hosts:
        """Build the settings from flags, in which several mirror URLs of one host are separated by blanks."""
        return cls({host: tuple(urls.split()) for host, urls in mirrors.items()}, frozenset(insecure))

    def endpoints(self, host: str) -> tuple[Endpoint, ...]:
        mirrors = [URL(text if '://' in text else f'https://{text}') for text in self.mirrors.get(host, ())]
        address = HUB_ADDRESS if host == DOCKER_HUB else host
        scheme = 'http' if self.plain(URL(f'//{address}')) else 'https'
        own = URL(f'{scheme}://{address}')
        return (*(Endpoint(url, host_of(url), host) for url in mirrors), Endpoint(own, host))

    def is_insecure(self, url: URL) -> bool:
        """Whether the URL's host is listed, with its port or, for the usual one, without."""
        return url.authority in self.insecure or host_of(url) in self.insecure

    def plain(self, url: URL) -> bool:
        """Whether HTTP without TLS is allowed."""
        return self.is_insecure(url) or is_local(url.host or '')


def host_of(url: URL) -> str:
    """`host[:port]` as in image names, without the scheme's usual port."""
    return url.host_port_subcomponent or ''


def is_local(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == 'localhost'
