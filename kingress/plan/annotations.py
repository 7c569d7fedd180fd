"""The annotations of ingress-nginx as limits and filters.

Source: kubernetes/ingress-nginx, docs/user-guide/nginx-configuration/annotations.md.
An annotation that decides who reaches what fails closed: if it is invalid or unsupported, the Ingress answers 503.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import TypeVar

from kcore.ip import ip_range
from kcore.meta.objects import Obj, annotations_of, namespace_of
from kingress.plan import guards
from kingress.plan.model import WIRES, Plan
from kingress.routing import filters
from kingress.routing.messages import Filter
from kingress.routing.table import Limits, Wire

T = TypeVar('T')
PREFIX = 'nginx.ingress.kubernetes.io/'
CORS_METHODS = 'GET, PUT, POST, DELETE, PATCH, OPTIONS'
CORS_HEADERS = (
    'DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization'
)


class Annotations:
    """The annotations of one Ingress. Reading one consumes it, and those that are left get a warning."""

    def __init__(self, plan: Plan, ingress: Obj, *, redirects_to_tls: bool) -> None:
        self._plan = plan
        self._ingress = ingress
        self._left = {k.removeprefix(PREFIX): v for k, v in annotations_of(ingress).items() if k.startswith(PREFIX)}
        self.has_variables = any('$' in value for value in self._left.values())
        self.has_groups = any(re.search(r'\$\{?\d', value) for value in self._left.values())
        read = self._read
        self.canary = read('canary', _flag, False)
        self.rewrite = self._left.get('rewrite-target', '').strip()
        self.rewriting = self._text('rewrite-target', filters.substitution)
        self._regex = 'use-regex' in self._left and self._guard('use-regex', _flag) is not False
        self.to_tls = self._redirects('ssl-redirect', default=redirects_to_tls)
        self.always_to_tls = self._redirects('force-ssl-redirect', default=False)
        self.www = read('from-to-www-redirect', _flag, False)
        self.app_root = self._text('app-root', partial(filters.redirect_to, 302))
        self.wire = read('backend-protocol', _wire, None)
        self.limits = Limits(
            read('proxy-body-size', _size, 0),
            read('proxy-connect-timeout', _seconds, 5),
            read('proxy-send-timeout', _seconds, 60),
            read('proxy-read-timeout', _seconds, 60),
        )
        self.filters: tuple[Filter, ...] = ()
        with plan.alone(ingress):
            self.filters = tuple(filter(None, self._filters()))
        self.closes_hosts = False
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
        for key, value in annotations_of(self._ingress).items():
            if (not key.startswith(PREFIX) or key.removeprefix(PREFIX) in self._left) and guards.protects(key, value):
                self._left.pop(key.removeprefix(PREFIX), None)
                self.closes_hosts |= key.rpartition('/')[2] in guards.OF_HOST
                self._close(key, 'the built-in ingress cannot apply it, and it may restrict access')
        if self._left:
            ignored = ', '.join(PREFIX + name for name in sorted(self._left))
            self._plan.warn(self._ingress, 'IgnoredAnnotation', f'the built-in ingress ignores {ignored}')

    def _close(self, key: str, why: object) -> None:
        self._plan.close(self._ingress, 'InvalidAnnotation', f'{key}: {why}. All requests get 503')

    def _read(self, name: str, parse: Callable[[str], T], default: T) -> T:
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
            return self._read(name, _flag, default)
        return bool(self._guard(name, _flag))

    def _guard(self, name: str, parse: Callable[[str], T]) -> T | None:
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
        yield self._guard('denylist-source-range', partial(_sources, allowed=False))
        for name in ('whitelist-source-range', 'allowlist-source-range'):
            yield self._guard(name, partial(_sources, allowed=True))
        yield read('enable-cors', self._cors, None)
        yield self._guard('auth-type', self._basic_auth)
        for name, status in (('temporal-redirect', 302), ('permanent-redirect', 301)):
            yield self._text(name, partial(filters.redirect_to, read(f'{name}-code', _redirect_code, status)))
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
        if not _flag(enabled):
            return None
        origins = self._read('cors-allow-origin', _list, ['*'])
        return filters.cors(
            origins,
            methods=self._left.pop('cors-allow-methods', CORS_METHODS),
            headers=self._left.pop('cors-allow-headers', CORS_HEADERS),
            expose=self._left.pop('cors-expose-headers', ''),
            # nginx sends a literal `*`, with which browsers refuse credentials.
            credentials=self._guard('cors-allow-credentials', _flag) is not False and '*' not in origins,
            max_age_s=self._read('cors-max-age', _seconds, 1_728_000),
        )

    def _affinity(self, kind: str) -> Filter:
        if kind != 'cookie':
            raise ValueError('must be cookie')
        age = self._read('session-cookie-max-age', _seconds, self._read('session-cookie-expires', _seconds, 0))
        attributes = {
            'Path': self._left.pop('session-cookie-path', '/'),
            'Max-Age': str(age or ''),
            'SameSite': self._left.pop('session-cookie-samesite', ''),
        }
        return filters.sticky(self._left.pop('session-cookie-name', 'INGRESSCOOKIE'), attributes, self._plan.new_id)


def _matching(pattern: str, text: str, what: str) -> re.Match[str]:
    found = re.fullmatch(pattern, text.lower(), re.ASCII)
    if found is None:
        raise ValueError(f'{text[:50]!r} is not {what}')
    return found


def _flag(text: str) -> bool:
    return bool(_matching('(true|t|1)|false|f|0', text, 'true or false')[1])


def _seconds(text: str) -> int:
    return int(_matching(r'(\d{1,9})s?', text, 'a number of seconds')[1])


def _size(text: str) -> int:
    number, unit = _matching(r'(\d{1,15})([kmg]?)', text, 'a size such as 512k or 8m').groups()
    return int(number) << 10 * ('', 'k', 'm', 'g').index(unit)


def _redirect_code(text: str) -> int:
    return int(_matching('30[12378]', text, 'the status of a redirect')[0])


def _wire(text: str) -> Wire:
    return WIRES[_matching('https?|grpcs?', text, 'HTTP, HTTPS, GRPC or GRPCS')[0]]


def _list(text: str) -> list[str]:
    return text.replace(',', ' ').split()


def _sources(text: str, *, allowed: bool) -> Filter:
    networks = [ip_range(one, strict=False) for one in _list(text)]
    refusal = filters.refuse(403, 'this client address is not allowed')
    return filters.only(lambda request: filters.within(request.client, networks) != allowed, refusal)
