"""The annotations of ingress-nginx as limits and filters.

Source: kubernetes/ingress-nginx, docs/user-guide/nginx-configuration/annotations.md.
An annotation that decides who reaches what fails closed: if it is invalid or unsupported, the Ingress answers 503.
"""

import re
from collections.abc import Callable, Iterator
from functools import partial

from kcore.meta.objects import Obj, annotations_of, key_of, namespace_of
from kingress.plan import guards, values
from kingress.plan.auth import COMPANIONS, Authentication
from kingress.plan.model import RoutingPlan
from kingress.plan.nginx import IGNORED_ANNOTATION, effective_names, may_be_for_nginx
from kingress.plan.served import Served
from kingress.plan.specs import PREFIX
from kingress.routing import filters
from kingress.routing.messages import Filter
from kingress.routing.nginx import RESPONSE_FRAME_BYTES, RESPONSE_HEAD_BYTES, NginxCheck
from kingress.routing.table import RuleLimits

SOURCE_RANGES = {'denylist-source-range': False, 'whitelist-source-range': True, 'allowlist-source-range': True}
"""The annotations with client addresses, and whether these are the allowed ones."""
CORS_METHODS = 'GET, PUT, POST, DELETE, PATCH, OPTIONS'
CORS_HEADERS = (
    'DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization'
)


class Annotations:
    """The annotations of one Ingress. Reading one consumes it, and those that are left get a warning."""

    def __init__(self, plan: RoutingPlan, ingress: Obj, *, served: Served, redirects_to_tls: bool) -> None:
        self._plan = plan
        self._ingress = ingress
        self._left = {k.removeprefix(PREFIX): v for k, v in annotations_of(ingress).items() if k.startswith(PREFIX)}
        self.has_variables = any('$' in value for value in self._left.values())
        self.has_groups = any(re.search(r'\$\{?\d', value) for value in self._left.values())
        self.authenticates = not self._left.keys().isdisjoint({'auth-type', 'auth-url', 'auth-tls-secret'})
        self.closes_hosts = False
        read = self._read
        self.canary = read('canary', values.flag, False)
        self.rewrite = self._left.get('rewrite-target', '').strip()
        self.rewriting = self._text('rewrite-target', filters.substitution)
        self._regex = 'use-regex' in self._left and self._guard('use-regex', values.flag) is not False
        self.to_tls = self._redirects('ssl-redirect', default=redirects_to_tls)
        self.always_to_tls = self._redirects('force-ssl-redirect', default=False)
        self.www = read('from-to-www-redirect', values.flag, False)
        self.app_root = self._text('app-root', partial(filters.redirect_to, 302))
        self.wire = read('backend-protocol', values.wire, None)
        body_bytes: int | None = read('proxy-body-size', values.size, None)
        self.nginx = NginxCheck(
            plan.record_case,
            f'Ingress {key_of(ingress)}',
            limits_body=body_bytes is None,
            response_headers_bytes=read('proxy-buffer-size', values.size, RESPONSE_HEAD_BYTES) - RESPONSE_FRAME_BYTES,
            buffers_uploads=self._left.get('proxy-request-buffering') != 'off',
        )
        self.limits = RuleLimits(
            body_bytes or 0,
            read('proxy-connect-timeout', values.seconds, 5),
            read('proxy-send-timeout', values.seconds, 60),
            read('proxy-read-timeout', values.seconds, 60),
            nginx=self.nginx if may_be_for_nginx(ingress) else None,
        )
        self.filters: tuple[Filter, ...] = ()
        self.client_check = self.forward_auth = None
        self.passthrough = self._guard('ssl-passthrough', values.switch)
        ranges = (self._guard(name, partial(values.sources, allowed=on)) for name, on in SOURCE_RANGES.items())
        self.sources = tuple(filter(None, ranges))
        with plan.alone(ingress):
            auth = Authentication(plan, ingress, self._left)
            self.client_check = self._guard('auth-tls-secret', auth.by_certificate)
            self.forward_auth = self._guard('auth-url', partial(auth.by_service, served=served, limits=self.limits))
            self.filters = tuple(filter(None, self._filters()))
        self._judge_the_rest()

    def is_regex(self, path: str) -> bool:
        return self._regex or self.rewrites(path)

    def rewrites(self, path: str) -> bool:
        """Whether requests for this path are rewritten. As in ingress-nginx, `/` to `/` keeps the whole path."""
        return self.rewrite not in {'', path}

    def _judge_the_rest(self) -> None:
        for name in ('proxy-buffering', 'proxy-request-buffering'):
            if self._left.get(name) == 'off':  # the proxy never buffers
                del self._left[name]
        for name in sorted(self._left.keys() & COMPANIONS.keys()):
            value = self._left.pop(name)
            if PREFIX + COMPANIONS[name] not in annotations_of(self._ingress) and guards.protects(PREFIX + name, value):
                self._close(PREFIX + name, f'it needs {COMPANIONS[name]}')
        for key, value in annotations_of(self._ingress).items():
            if (not key.startswith(PREFIX) or key.removeprefix(PREFIX) in self._left) and guards.protects(key, value):
                self._left.pop(key.removeprefix(PREFIX), None)
                self._close(key, 'the built-in ingress cannot apply it, and it may restrict access')
        if self._left:
            ignored = ', '.join(PREFIX + name for name in sorted(self._left))
            self._plan.warn(self._ingress, 'IgnoredAnnotation', f'the built-in ingress ignores {ignored}')
        effective = ', '.join(effective_names(self._left))
        if effective:
            self.nginx.ignored[IGNORED_ANNOTATION] = f'{self.nginx.subject} ({effective})'

    def _close(self, key: str, why: object) -> None:
        self.closes_hosts |= key.rpartition('/')[2].startswith(guards.OF_HOST)
        self._plan.close(self._ingress, 'InvalidAnnotation', f'{key}: {why}. All requests get 503')

    def _read[T](self, name: str, parse: Callable[[str], T], default: T) -> T:
        try:
            return parse(self._left.pop(name).strip()) if name in self._left else default
        except ValueError as e:
            self._plan.warn(self._ingress, 'InvalidAnnotation', f'{PREFIX}{name}: {e}. It is ignored')
            return default

    def _redirects(self, name: str, *, default: bool) -> bool:
        """Read an annotation that turns the redirect to TLS on or off.

        ingress-nginx takes the default for an invalid value (internal/ingress/annotations/rewrite/main.go). So does
        this, unless the value may ask for a redirect that the default lacks.
        """
        if default or self._left.get(name, '').strip().lower() in {'off', 'no'}:
            return self._read(name, values.flag, default)
        return bool(self._guard(name, values.flag))

    def _guard[T](self, name: str, parse: Callable[[str], T]) -> T | None:
        """Read an annotation that protects a backend. An invalid value makes the Ingress answer 503."""
        try:
            return parse(self._left.pop(name).strip()) if name in self._left else None
        except ValueError as e:
            self._close(PREFIX + name, e)
            return None

    def _text(self, name: str, parse: Callable[[str], Filter]) -> Filter | None:
        return self._guard(name, lambda text: parse(text) if text else None)

    def _filters(self) -> Iterator[Filter | None]:
        read = self._read
        sources = self.sources
        if sources:
            refusal = filters.refuse(403, 'this client address is not allowed')
            yield filters.only(lambda request: not all(admits(request.client) for admits in sources), refusal)
        yield read('enable-cors', self._cors, None)
        yield self._guard('auth-type', self._basic_auth)
        yield self.forward_auth
        for name, status in (('temporal-redirect', 302), ('permanent-redirect', 301)):
            yield self._text(name, partial(filters.redirect_to, read(f'{name}-code', values.redirect_code, status)))
        yield read('affinity', self._affinity, None)
        yield self._text('upstream-vhost', partial(filters.expanded_header, 'Host'))
        yield self._text('x-forwarded-prefix', partial(filters.expanded_header, 'X-Forwarded-Prefix'))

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

    def _affinity(self, kind: str) -> Filter:
        if kind != 'cookie':
            raise ValueError('must be cookie')
        age = self._read(
            'session-cookie-max-age', values.seconds, self._read('session-cookie-expires', values.seconds, 0)
        )
        attributes = {
            'Path': self._left.pop('session-cookie-path', '/'),
            'Max-Age': str(age or ''),
            'SameSite': self._left.pop('session-cookie-samesite', ''),
        }
        return filters.sticky(self._left.pop('session-cookie-name', 'INGRESSCOOKIE'), attributes, self._plan.new_id)
