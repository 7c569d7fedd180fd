"""The annotations `auth-url` and `auth-tls-secret` with their companions, as filters.

Source: kubernetes/ingress-nginx, docs/user-guide/nginx-configuration/annotations.md. All errors are ValueErrors.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any
from urllib.parse import SplitResult, urlsplit

from kcore.meta.gvk import SECRETS
from kcore.meta.objects import Obj, namespace_of
from kingress.plan import values
from kingress.plan.model import RoutingPlan, service_key
from kingress.plan.reader import own_key
from kingress.plan.served import Served
from kingress.plan.specs import hosts_of
from kingress.routing import certificates, filters, forwardauth, paths, variables
from kingress.routing.clients import VERIFY_CLIENT_MODES, ClientCheck
from kingress.routing.messages import METHODS, Verifier
from kingress.routing.table import Backend, BackendProtocol, RoutingRule, RuleLimits, host_patterns

HEADERS_MAX = 64
COMPANIONS = {
    'auth-always-set-cookie': 'auth-url',
    'auth-method': 'auth-url',
    'auth-proxy-set-headers': 'auth-url',
    'auth-request-redirect': 'auth-url',
    'auth-response-headers': 'auth-url',
    'auth-signin': 'auth-url',
    'auth-signin-redirect-param': 'auth-url',
    'auth-tls-error-page': 'auth-tls-secret',
    'auth-tls-match-cn': 'auth-tls-secret',
    'auth-tls-pass-certificate-to-upstream': 'auth-tls-secret',
    'auth-tls-verify-client': 'auth-tls-secret',
    'auth-tls-verify-depth': 'auth-tls-secret',
}
"""The annotations that refine another one."""
_OWN_HOST = re.compile(r'\$\{?(host|http_host|best_http_host)\}?').fullmatch
_HOST = re.compile(r'[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*\.?|[0-9a-f:]+').fullmatch


class Authentication:
    """Builds the filters of one Ingress."""

    def __init__(self, plan: RoutingPlan, ingress: Obj, unread: dict[str, str]) -> None:
        """unread: the annotations without their prefix. Those that are used are removed."""
        self._plan = plan
        self._ingress = ingress
        self._namespace = namespace_of(ingress)
        self._unread = unread

    def _take[T](self, name: str, parse: Callable[[str], T], default: T) -> T:
        text = self._unread.pop(name, '').strip()
        try:
            return parse(text) if text else default
        except ValueError as e:
            raise ValueError(f'{name}: {e}') from None

    def by_certificate(self, secret: str) -> ClientCheck:
        """The filter for `auth-tls-secret`."""
        plan = self._plan
        key = own_key(self._ingress, secret)
        authorities = plan.authorities('Secret', key)
        has_list = 'ca.crl' in (plan.get(SECRETS, key) or {}).get('data', {})
        revocations = certificates.revocations(plan.secret(key, 'ca.crl')) if has_list else b''
        return ClientCheck(
            Verifier(authorities, revocations, self._take('auth-tls-verify-depth', _depth, 1)),
            self._take('auth-tls-verify-client', _mode, 'on'),
            self._take('auth-tls-pass-certificate-to-upstream', values.flag, False),
            self._take('auth-tls-match-cn', self._subject_test, None),
            self._take('auth-tls-error-page', _url, None),
        )

    def _subject_test(self, expression: str) -> Any:
        if not expression.startswith('CN='):
            raise ValueError('must begin with CN=')
        return self._plan.shares.regex(self._ingress, expression.encode()).search

    def by_service(self, text: str, *, served: Served, limits: RuleLimits) -> forwardauth.ForwardAuth:
        """The filter for `auth-url`."""
        url = urlsplit(re.sub(r'\$(namespace\b|\{namespace\})', self._namespace, text))
        if url.scheme not in filters.USUAL_PORTS or not url.hostname or '@' in url.netloc:
            raise ValueError('must be http://HOST/PATH or https://HOST/PATH')
        headers = dict(forwardauth.HEADERS)
        headers['x-auth-request-redirect'] = self._take('auth-request-redirect', str, '$request_uri')
        listed: dict[str, str] = self._take('auth-proxy-set-headers', self._listed_headers, {})
        headers |= listed
        parameter = self._take('auth-signin-redirect-param', str, 'rd')
        return forwardauth.ForwardAuth(
            ask=self._plan.ask,
            locate=self._locate(url, served, limits),
            tls=url.scheme == 'https',
            authority=_url(url.netloc if ':' in url.hostname else url.hostname),
            target=_url((url.path or '/') + (f'?{url.query}' if url.query else '')),
            method=self._take('auth-method', _method, b'GET'),
            headers=[(name, variables.template(value, 'header')) for name, value in _checked(headers)],
            response_headers=self._take('auth-response-headers', _header_names, []),
            signin=self._take('auth-signin', lambda page: forwardauth.signin_location(page, parameter), None),
            always_sets_cookies=self._take('auth-always-set-cookie', values.flag, False),
        )

    def _listed_headers(self, reference: str) -> dict[str, str]:
        listed = self._plan.config(own_key(self._ingress, reference))
        return {name.lower(): value.strip() for name, value in listed.items()}

    def _locate(self, url: SplitResult, served: Served, limits: RuleLimits) -> forwardauth.Locate:
        """Decide where an `auth-url` leads: to a rule of the ingress, to a Service, or to an address.

        Like an ExternalName, the URL could lead to any pod that admits the proxy, so it needs the same permission. With
        that permission, another namespace cannot take the place of an outside service by claiming its host.
        """
        host = url.hostname or ''
        port = url.port or filters.USUAL_PORTS[url.scheme]
        wire = BackendProtocol(tls=url.scheme == 'https')
        own = frozenset(hosts_of(self._ingress) or [b''])
        if _OWN_HOST(host) and port in served.ports:
            return partial(served.find, trusted=own, own=own)
        if not _HOST(host):
            raise ValueError('its host must be a name or an address, or $host with a port of the ingress')
        key = service_key(host, self._plan.domain)
        if key:
            if not key.startswith(f'{self._namespace}/'):
                self._plan.check_external(self._namespace, f'Service {key} is in another namespace')
            return _always(replace(self._plan.backend(key, port), wire=wire), limits)
        names = filter(None, host_patterns(host.encode(), deep=False)) if port in served.ports else ()
        known = next((name for name in names if name in served.claims), None)
        if known and (self._namespace in served.claims[known] or not self._plan.allows_external(self._namespace)):
            return partial(served.find, trusted={known}, own=own)
        self._plan.check_external(self._namespace, f'{host} is neither NAME.NAMESPACE.svc nor the host of an Ingress')
        return _always(Backend(host, external=(host, port), wire=wire), limits)


def _always(backend: Backend, limits: RuleLimits) -> forwardauth.Locate:
    rule = RoutingRule((backend,), limits)
    return lambda request: rule


def _url(text: str) -> variables.Text:
    return variables.template(paths.url(text))


def _depth(text: str) -> int:
    return int(values.matching(r'\d{1,2}', text, 'a number below 100')[0]) or 1


def _mode(text: str) -> str:
    return values.matching('|'.join(VERIFY_CLIENT_MODES), text, f'one of {", ".join(VERIFY_CLIENT_MODES)}')[0]


def _method(text: str) -> bytes:
    if text.encode() not in METHODS - {b'CONNECT'}:
        raise ValueError(f'{text[:50]!r} is not a method of HTTP')
    return text.encode()


def _checked(headers: Mapping[str, str]) -> list[tuple[bytes, bytes]]:
    if len(headers) > HEADERS_MAX or 'host' in map(str.lower, headers):
        raise ValueError(f'at most {HEADERS_MAX} headers can be set, and Host cannot')
    return [filters.header(name, value) for name, value in headers.items()]


def _header_names(text: str) -> list[bytes]:
    return [name for name, _ in _checked(dict.fromkeys(values.words(text), ''))]
