"""The annotations that choose a request's endpoint: `affinity`, `upstream-hash-by` and `service-upstream`.

Source: kubernetes/ingress-nginx, rootfs/etc/nginx/lua/balancer.
"""

from dataclasses import replace

from kingress.plan import values
from kingress.plan.nginx import has_nginx_class
from kingress.plan.reader import AnnotationReader
from kingress.routing import affinity, filters, paths, variables
from kingress.routing.affinity import SessionCookie
from kingress.routing.table import Backend

SUBSET_SIZE = 3


class Balancing:
    """How one Ingress spreads requests over endpoints."""

    def __init__(self, reader: AnnotationReader) -> None:
        self._reader = reader
        self._session = None
        self._hashing = None
        self._spread = 1
        self.through_service = reader.read('service-upstream', values.flag, False)
        """Whether ingress-nginx knows only the Service's address, so that it can neither choose nor retry."""
        if self.through_service:
            return
        self._session = reader.unless_empty('affinity', self._cookie)
        self._hashing = reader.unless_empty('upstream-hash-by', lambda key: variables.template(key.encode(), 'header'))
        if self._hashing and reader.read('upstream-hash-by-subset', values.flag, False):
            self._spread = reader.read('upstream-hash-by-subset-size', values.count, SUBSET_SIZE) or SUBSET_SIZE

    def session(self, path: str) -> SessionCookie | None:
        """The session cookie of a rule's path."""
        session = self._session
        return session and replace(session, path=session.path or paths.url(path).replace(b';', b'%3B'))

    def applied(self, backend: Backend, session: SessionCookie | None) -> Backend:
        """The backend with its filter for affinity. A session cookie outranks the hash."""
        if session:
            return replace(backend, filters=(session, *backend.filters))
        if self._hashing:
            return replace(backend, filters=(affinity.hashed(self._hashing), *backend.filters), spread=self._spread)
        return backend

    def _cookie(self, kind: str) -> SessionCookie | None:
        if kind != 'cookie':  # ingress-nginx knows no other kind, and then has no affinity
            self._reader.left['affinity'] = kind
            return None
        reader = self._reader
        take = reader.left.pop
        read = reader.read
        age = read('session-cookie-max-age', values.seconds, read('session-cookie-expires', values.seconds, 0))
        attributes = {
            'Domain': take('session-cookie-domain', ''),
            'Max-Age': str(age or ''),
            'SameSite': take('session-cookie-samesite', ''),
        }
        listed = ''.join(f'; {name}={value}' for name, value in attributes.items() if value)
        name, suffix = filters.header(take('session-cookie-name', '') or 'INGRESSCOOKIE', listed)
        is_persistent = take('affinity-mode', '') == 'persistent'
        is_per_path = is_persistent or has_nginx_class(reader.ingress)
        return SessionCookie(
            name=name,
            attributes=suffix,
            path=paths.url(take('session-cookie-path', '' if is_per_path else '/')),
            is_secure=read('session-cookie-secure', values.flag, False),
            is_persistent=is_persistent,
            new_id=reader.plan.new_id,
        )
