"""The routing table: site (one port) → listener (by host name) → host → path → rule → backend.

A table is built anew for each change and then swapped in. A request in flight keeps the rule that it matched.
"""

import heapq
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Literal, NamedTuple

from kcore.ip import IPRange, within
from kingress.routing.certificates import Pair, ServerContext
from kingress.routing.messages import NO_ORIGIN, Filter, GatewayOrigin, Malformed, Request, Verifier, host_of
from kingress.routing.nginx import NginxCheck
from kingress.routing.patterns import Matcher, PathPattern

AltName = tuple[str, str]
"""A subject alternative name: `DNS` or `URI`, and its value."""
Address = tuple[str, int]
Networks = Sequence[IPRange]
Condition = Callable[[Request], bool]
PathKind = Literal['exact', 'prefix', 'start', 'pattern']
"""A prefix consists of whole segments; a start may end inside one."""
CACHED_HOST_BYTES_MAX = 260
"""The longest Host header that is cached: a DNS name and a port."""
CACHED_HOSTS_MAX = 4096
ENDPOINTS_TRIED_MAX = 5
"""A request gets 502 or 504 once this many endpoints have failed."""
_SLASH = ord('/')
AUTHORITY = re.compile(rb'(?:[\w.~-]{0,254}|\[[0-9A-Fa-f:.]{2,45}\])(?::\d{0,5})?')


class BackendTrust(NamedTuple):
    """How the certificate of a backend is verified."""

    server_name: str
    authorities: bytes
    """The trusted certificates, as PEM; if empty, those of the machine."""
    names: tuple[AltName, ...] = ()
    """The certificate needs one of these; if there are none, it needs `server_name`."""
    verifies: bool = True
    """If false, `server_name` is only sent in the handshake."""


class BackendProtocol(NamedTuple):
    """The protocol with which the proxy talks to a backend."""

    http2: bool = False
    tls: bool = False
    http: bool = True
    trust: BackendTrust | None = None
    identity: Pair | None = None
    """The client certificate that the proxy presents."""


@dataclass(frozen=True, slots=True)
class Backend:
    """A destination of a rule's requests, with its weight and its filters."""

    service: str = ''
    """The Service's `namespace/name`."""
    port: str = ''
    """The name of the Service's port."""
    external: Address | None = None
    """The host and port of an ExternalName Service."""
    wire: BackendProtocol = field(default_factory=BackendProtocol)
    weight: int = 1
    filters: tuple[Filter, ...] = ()
    """The rule's filters, then the backend's own. Without a Service, the last filter answers the request."""
    spread: int = 1
    """The number of endpoints that share the requests with one affinity."""
    fallback: Backend | None = None
    """Gets the requests while there is no endpoint. Its filters only change the request."""


@dataclass(frozen=True, slots=True)
class RuleLimits:
    """A rule's size limit and timeouts. Zero means no limit."""

    body_bytes: int = 0
    connect_s: float = 5
    send_s: float = 60
    """The longest time without progress of the request body."""
    read_s: float = 0
    """The longest time without progress of the response."""
    total_s: float = 0
    nginx: NginxCheck | None = None
    """The further limits of ingress-nginx, which are enforced or reported."""
    tries: int = ENDPOINTS_TRIED_MAX


@dataclass(slots=True)
class RoutingRule:
    """How the proxy handles the requests that match: their backends, limits and mirrors."""

    backends: tuple[Backend, ...]
    limits: RuleLimits = field(default_factory=RuleLimits)
    conditions: tuple[Condition, ...] = ()
    mirrors: tuple[tuple[Backend, float], ...] = ()
    """The mirror backends, each with the share of requests that it gets."""
    prefix: bytes = b''
    canary: Callable[[Request, Random], bool] | None = None
    """Whether the second of two backends gets a request. It takes the place of their weights, and raises Malformed."""


@dataclass(frozen=True, slots=True)
class StreamRoute:
    """Where connections or datagrams go that are not read as HTTP. A backend without a Service refuses its share."""

    backends: tuple[Backend, ...] = ()
    terminates: bool = False
    """Whether the client's TLS ends at the proxy."""
    guards: tuple[Callable[[str], bool], ...] = ()
    """Tests that the client's address must pass."""


class _Candidate(NamedTuple):
    order: tuple[float, int]
    """The sort key: longer patterns come first, then those that were added earlier."""
    matches: Matcher | None
    rule: RoutingRule


class HostRules:
    """The rules of one host. An exact path wins, then the longest other, then the rule that was added first."""

    def __init__(self) -> None:
        self._exact: dict[bytes, list[RoutingRule]] = {}
        self._prefixes: dict[bytes, list[tuple[bool, RoutingRule]]] = {}
        self._patterns: dict[bytes, list[_Candidate]] = {}
        """The patterns, by the text with which their paths begin."""
        self._lengths: list[int] = []
        self._start_lengths: list[int] = []
        self._count = 0
        self._starts = False
        self._ordered = False

    def add(self, kind: PathKind, path: bytes | PathPattern, rule: RoutingRule) -> None:
        self._count += 1
        if isinstance(path, PathPattern):
            candidate = _Candidate((-path.length, self._count), path.matches, rule)
            self._patterns.setdefault(path.start, []).append(candidate)
        elif kind == 'exact':
            self._exact.setdefault(path, []).append(rule)
        else:
            whole = kind == 'prefix'
            self._starts |= not whole
            self._prefixes.setdefault(path.rstrip(b'/') if whole else path, []).append((whole, rule))

    def _order(self) -> None:
        """Sort the rules for look-ups. One look-up serves all prefixes of the same length."""
        self._lengths = sorted(set(map(len, self._prefixes)), reverse=True)
        self._start_lengths = sorted(set(map(len, self._patterns)))
        self._ordered = True
        for candidates in self._patterns.values():
            candidates.sort()

    def find(self, path: bytes, request: Request | None) -> RoutingRule | None:
        """Find a path's rule, after the last `add`.

        Without a request, all conditions count as met. Raises Malformed.
        """
        if path in self._exact:
            for rule in self._exact[path]:
                if _holds(rule, request):
                    return rule
        if not self._ordered:
            self._order()
        prefixes = self._prefixes
        size = len(path)
        for length in self._lengths:
            if length <= size:
                boundary = length == size or path[length] == _SLASH
                if boundary or self._starts:
                    for whole, rule in prefixes.get(path[:length], ()):
                        if (boundary or not whole) and (not rule.conditions or _holds(rule, request)):
                            return (self._match(path, request, length) or rule) if self._patterns else rule
        return self._match(path, request, 0)

    def _match(self, path: bytes, request: Request | None, shortest: int) -> RoutingRule | None:
        """Find the best rule among the patterns. Only those with the path's start are tried."""
        lower = path.lower()
        payer = request or Request()
        fitting = [found for n in self._start_lengths if n <= len(path) and (found := self._patterns.get(lower[:n]))]
        for (negated, _), matches, rule in heapq.merge(*fitting):
            if -negated < shortest:
                break
            if (matches is None or matches(path, payer)) and _holds(rule, request):
                return rule
        return None


def _holds(rule: RoutingRule, request: Request | None) -> bool:
    return request is None or all(condition(request) for condition in rule.conditions)


def host_patterns(host: bytes, *, deep: bool = True) -> Iterator[bytes]:
    """The names that match a host, most specific first. deep: a wildcard stands for any number of labels."""
    yield host
    while host := host.partition(b'.')[2]:
        yield b'*.' + host
        if not deep:
            break
    yield b''


def most_specific[T](known: Mapping[bytes, T], host: bytes, *, deep: bool = True) -> T | None:
    """The value for the most specific name that matches a host."""
    return next((known[name] for name in host_patterns(host, deep=deep) if name in known), None)


@dataclass
class PortSite:
    """The routing table and the certificates of one port. The empty host name matches every host."""

    listeners: dict[bytes, dict[bytes, HostRules]] = field(default_factory=dict)
    """The paths by listener and host. Only the most specific listener serves a request; its hosts are tried in turn."""
    certificates: dict[bytes, ServerContext] | None = None
    """The TLS contexts by server name; None for a site without TLS."""
    deep: bool = True
    """Whether a wildcard in a host name stands for any number of labels."""
    sources: Networks = ()
    """Clients that may connect; empty: all."""
    origin: GatewayOrigin = NO_ORIGIN
    stream: StreamRoute | None = None
    """The destination of everything that arrives at a TCP or UDP listener."""
    streams: Mapping[bytes, StreamRoute | None] = field(default_factory=dict)
    """The destinations of TLS connections by server name. None stands for HTTPS."""
    verifiers: Mapping[bytes, Verifier | None] = field(default_factory=dict)
    """The server names at which HTTPS asks for a client certificate."""
    _cache: dict[tuple[bytes, bytes], list[HostRules]] = field(default_factory=dict)

    def certificate(self, server_name: bytes) -> ServerContext | None:
        return most_specific(self.certificates or {}, server_name, deep=self.deep)

    def verifier(self, server_name: bytes) -> Verifier | None:
        return most_specific(self.verifiers, server_name, deep=self.deep)

    def admits(self, client: str) -> bool:
        return not self.sources or within(client, self.sources)

    def find(
        self, authority: bytes, server_name: bytes, path: bytes, request: Request | None = None
    ) -> RoutingRule | None:
        """Find the request's rule, and set its origin and prefix.

        server_name: from the TLS handshake. Raises Malformed.
        """
        key = authority, server_name
        hosts = self._cache.get(key)
        if hosts is None:
            if len(self._cache) >= CACHED_HOSTS_MAX:
                self._cache.clear()
            hosts = self._hosts(*key)
            if len(authority) <= CACHED_HOST_BYTES_MAX:
                self._cache[key] = hosts
        for paths in hosts:
            rule = paths.find(path, request)
            if rule:
                if request is not None:
                    request.origin = self.origin
                    request.prefix = rule.prefix
                return rule
        return None

    def _hosts(self, authority: bytes, server_name: bytes) -> list[HostRules]:
        if not AUTHORITY.fullmatch(authority):
            raise Malformed('the Host header is invalid')
        host = host_of(authority)
        listener = most_specific(self.listeners, host)
        if listener is None:
            return []
        if server_name and listener is not most_specific(self.listeners, server_name):
            raise Malformed('the TLS connection was opened for another host', 421)
        return [listener[name] for name in host_patterns(host, deep=self.deep) if name in listener]
