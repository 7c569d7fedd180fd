"""The annotations of ingress-nginx as limits and filters.

Source: kubernetes/ingress-nginx, docs/user-guide/nginx-configuration/annotations.md.
An annotation that restricts or steers traffic fails closed: if it cannot be applied, the Ingress answers 503.
"""

import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

from kcore.meta.gvk import SECRETS, SERVICES
from kcore.meta.objects import Obj, annotations_of, namespace_of, spec_of
from kingress.plan import aliases, guards, values
from kingress.plan.auth import COMPANIONS, Authentication
from kingress.plan.balancing import Balancing
from kingress.plan.foreign import ForeignAnnotations
from kingress.plan.limits import client_limit, rule_limits
from kingress.plan.model import RoutingPlan
from kingress.plan.nginx import has_nginx_class
from kingress.plan.reader import AnnotationReader, own_key
from kingress.plan.served import Served
from kingress.plan.specs import PREFIX
from kingress.routing import filters, responses
from kingress.routing.certificates import Pair
from kingress.routing.clients import ClientCheck
from kingress.routing.messages import Filter, FilterResult, Header, Request
from kingress.routing.table import Backend, BackendProtocol, BackendTrust

SOURCE_RANGES = {'denylist-source-range': False, 'whitelist-source-range': True, 'allowlist-source-range': True}
"""The annotations with client addresses, and whether these are the allowed ones."""
CORS_METHODS = 'GET, PUT, POST, DELETE, PATCH, OPTIONS'
CORS_HEADERS = (
    'DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization'
)
NEEDED = {
    'limit-rate': 'proxy-buffering',
    'proxy-ssl-ciphers': 'proxy-ssl-secret',
    'proxy-ssl-protocols': 'proxy-ssl-secret',
}
"""The annotations that are not applied, each with the one without which it has no effect in ingress-nginx."""
_REFINING = ('canary-by-', 'canary-weight', 'upstream-hash-by', 'affinity')
"""The beginnings of annotations that are left unread only if ingress-nginx does not act on them either."""


class Annotations:
    """The annotations of one Ingress that is no canary. Those that are left unread close it, or get a warning."""

    def __init__(self, plan: RoutingPlan, ingress: Obj, *, served: Served) -> None:
        self._plan = plan
        self._ingress = ingress
        self._reader = reader = AnnotationReader(plan, ingress)
        self._left = reader.left
        self._read = read = reader.read
        self._guard = guard = reader.guard
        self._text = reader.unless_empty
        self.foreign = ForeignAnnotations(reader)
        needed = {name for name, other in NEEDED.items() if self._left.get(other, '') not in {'', 'off'}}
        self.has_variables = any('$' in value for value in self._left.values())
        self.has_groups = any(re.search(r'\$\{?\d', value) for value in self._left.values())
        self.authenticates = not self._left.keys().isdisjoint({'auth-type', 'auth-url', 'auth-tls-secret'})
        guard('canary', values.switch)
        guard('server-alias', aliases.parse)
        self.rewrite = self._left.get('rewrite-target', '').strip()
        self.rewriting = self._text('rewrite-target', filters.substitution)
        self._regex = 'use-regex' in self._left and guard('use-regex', values.flag) is not False
        self.to_tls = self._redirects('ssl-redirect', default=has_nginx_class(ingress))
        self.always_to_tls = self._redirects('force-ssl-redirect', default=False)
        self.keeps_slash = read('preserve-trailing-slash', values.flag, not has_nginx_class(ingress))
        self.www = read('from-to-www-redirect', values.flag, False)
        self.app_root = self._text('app-root', partial(filters.redirect_to, 302))
        self._wire = self._protocol()
        self._identity = self._text('proxy-ssl-secret', self._client_certificate)
        sends_name = self._left.pop('proxy-ssl-server-name', '') == 'on'
        self._trust = self._text('proxy-ssl-name', _named) if sends_name else None
        self.fallback = read('default-backend', self._first_port, None)
        self.balancing = Balancing(reader)
        self.limits = rule_limits(reader, retries=not self.balancing.through_service)
        self.filters: tuple[Filter, ...] = ()
        self.solver_filters: tuple[Filter, ...] = ()
        """The filters for the path of an ACME solver, which lack `auth-url`."""
        self.client_check: ClientCheck | None = None
        self.passthrough = guard('ssl-passthrough', values.switch)
        ranges = {name: guard(name, partial(values.sources, allowed=on)) for name, on in SOURCE_RANGES.items()}
        self.sources = tuple(filter(None, ranges.values()))
        self._has_allowlist = any(ranges[name] for name, on in SOURCE_RANGES.items() if on)
        with plan.alone(ingress):
            self._build_filters(served)
        self._judge_the_rest(needed)

    @property
    def closes_hosts(self) -> bool:
        return self._reader.closes_hosts

    def is_regex(self, path: str) -> bool:
        return self._regex or self.rewrites(path)

    def rewrites(self, path: str) -> bool:
        """Whether requests for this path are rewritten. As in ingress-nginx, `/` to `/` keeps the whole path."""
        return self.rewrite not in {'', path}

    def wire(self, backend: Backend) -> BackendProtocol:
        """The protocol in which the proxy talks to one of the Ingress's backends."""
        wire = self._wire or backend.wire
        return wire._replace(identity=self._identity, trust=self._trust) if wire.tls else wire

    def _judge_the_rest(self, needed: set[str]) -> None:
        """needed: those of `NEEDED` that would have an effect."""
        if self._left.get('proxy-buffering') == 'off':  # the proxy never buffers a response
            del self._left['proxy-buffering']
        for name in sorted(self._left.keys() & COMPANIONS.keys()):
            value = self._left.pop(name)
            if PREFIX + COMPANIONS[name] not in annotations_of(self._ingress) and guards.protects(PREFIX + name, value):
                self._reader.close(PREFIX + name, f'it needs {COMPANIONS[name]}')
        ignored = [*self.foreign.ignored]
        for name, value in self._left.items():
            key = PREFIX + name
            if name in NEEDED:
                closes = name in needed and value.strip() not in {'', '0'}
            else:
                closes = guards.protects(key, value) or (guards.steers(key, value) and not name.startswith(_REFINING))
            if closes:
                self._reader.close(key, guards.NOT_APPLIED)
            else:
                ignored.append(key)
        self._reader.warn_of_ignored(ignored)

    def _redirects(self, name: str, *, default: bool) -> bool:
        """Read an annotation that turns the redirect to TLS on or off.

        ingress-nginx takes the default for an invalid value (internal/ingress/annotations/rewrite/main.go). So does
        this, unless the value may ask for a redirect that the default lacks.
        """
        if default or self._left.get(name, '').strip().lower() in {'off', 'no'}:
            return self._read(name, values.flag, default)
        return bool(self._guard(name, values.flag))

    def _protocol(self) -> BackendProtocol | None:
        """Read `backend-protocol`. ingress-nginx has two that the proxy lacks, and takes all others as HTTP."""
        if self._left.get('backend-protocol', '').strip().upper() in {'FCGI', 'AUTO_HTTP'}:
            return self._guard('backend-protocol', values.wire)
        return self._read('backend-protocol', values.wire, None)

    def _client_certificate(self, name: str) -> Pair | None:
        """Read `proxy-ssl-secret`. A Secret with only an authority matters only to `proxy-ssl-verify`."""
        key = own_key(self._ingress, name)
        has_only_authority = (self._plan.get(SECRETS, key) or {}).get('data', {}).keys() == {'ca.crt'}
        return None if has_only_authority else self._plan.certificate(key).pair

    def _first_port(self, name: str) -> Backend:
        key = own_key(self._ingress, name)
        ports = spec_of(self._plan.get(SERVICES, key) or {}).get('ports') or [{'port': 80}]
        backend = self._plan.backend(key, ports[0]['port'])
        return replace(backend, wire=self.wire(backend))

    def _build_filters(self, served: Served) -> None:
        """Order the filters as nginx orders its phases: limits, addresses, log-ins, and then the rest."""
        auth = Authentication(self._plan, self._ingress, self._left)
        self.client_check = self._guard('auth-tls-secret', auth.by_certificate)
        by_service = self._guard('auth-url', partial(auth.by_service, served=served, limits=self.limits))
        by_password = self._guard('auth-type', self._basic_auth)
        refusal = filters.refuse(403, 'this client address is not allowed')
        by_address = filters.only(self._is_excluded, refusal) if self.sources else None
        first = self.foreign.scheme_filter(), client_limit(self._reader)
        cors = self._read('enable-cors', self._cors, None)
        rest = [*self._last_filters()]
        solver = [by_address, cors, by_password]
        access = [*solver, by_service]
        if self._left.pop('satisfy', '').strip() == 'any' and (login := by_password or by_service):
            if by_password and by_service:
                self._reader.close(PREFIX + 'satisfy', 'any is not supported with both auth-type and auth-url')
            trusted = [(name, b'') for name in (by_service.response_headers if by_service else [b'authorization'])]
            access = [cors, partial(self._unless_allowed, login, trusted)]
        self.filters = tuple(filter(None, (*first, *access, *rest)))
        self.solver_filters = tuple(filter(None, (*first, *solver, *rest)))

    def _is_excluded(self, request: Request) -> bool:
        return not all(admits(request.client) for admits in self.sources)

    def _unless_allowed(self, login: Filter, trusted: list[Header], request: Request) -> FilterResult:
        """The filter for `satisfy: any`. A client that needs no log-in cannot forge the headers that one would set."""
        if not self._has_allowlist or self._is_excluded(request):
            return login(request)
        filters.replace_trusted(request, trusted)
        return None

    def _last_filters(self) -> Iterator[Filter | None]:
        for name, status in (('temporal-redirect', 302), ('permanent-redirect', 301)):
            code = self._read(f'{name}-code', values.redirect_code, status)
            yield self._text(name, partial(filters.redirect_to, code))
        yield self._text('proxy-redirect-from', self._other_redirects)
        yield self._text('proxy-cookie-domain', partial(_replacement, responses.cookie_domains))
        yield self._text('proxy-cookie-path', partial(_replacement, responses.cookie_paths))
        if 'upgrade' not in (self._left.pop('connection-proxy-header', '').lower() or 'upgrade'):
            yield filters.without_upgrade
        yield self._text('upstream-vhost', partial(filters.expanded_header, 'Host'))
        yield self._text('x-forwarded-prefix', partial(filters.expanded_header, 'X-Forwarded-Prefix'))

    def _other_redirects(self, old: str) -> Filter | None:
        new = self._left.pop('proxy-redirect-to', '').strip()
        return None if old in {'off', 'default'} or new in {'', 'off'} else responses.redirects(old, new)

    def _basic_auth(self, kind: str) -> Filter:
        from kingress.routing.passwords import basic_auth  # noqa: PLC0415 — slow to import and rarely needed

        own = namespace_of(self._ingress)
        name = self._left.pop('auth-secret', '').removeprefix(f'{own}/')
        realm = self._left.pop('auth-realm', '')
        if kind != 'basic' or self._left.pop('auth-secret-type', 'auth-file') != 'auth-file':
            raise ValueError('only basic with an auth-file is supported')
        if not name or '/' in name:
            raise ValueError(f'auth-secret must name a Secret in namespace {own}')
        return basic_auth(self._plan.secret(f'{own}/{name}', 'auth'), realm, own)

    def _cors(self, enabled: str) -> Filter | None:
        if not values.flag(enabled):
            return None
        origins = self._read('cors-allow-origin', values.words, ['*'])
        return filters.cors(
            origins,
            methods=self._left.pop('cors-allow-methods', CORS_METHODS),
            headers=self._left.pop('cors-allow-headers', CORS_HEADERS),
            expose=self._left.pop('cors-expose-headers', ''),
            # nginx sends a literal `*`, with which browsers refuse credentials.
            credentials=self._guard('cors-allow-credentials', values.flag) is not False and '*' not in origins,
            max_age_s=self._read('cors-max-age', values.seconds, 1_728_000),
        )


def _replacement(build: Callable[[str, str], Filter], text: str) -> Filter | None:
    if text == 'off':
        return None
    try:
        old, new = shlex.split(text)
    except ValueError:
        raise ValueError('must be off, or a text and its replacement') from None
    return build(old, new)


def _named(host: str) -> BackendTrust:
    return BackendTrust(values.host(host), b'', verifies=False)
