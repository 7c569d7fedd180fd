"""Client certificates: the common name is the user, the organisations are the groups; and the front proxy's headers.

TLS has verified the chain against both authorities at once, so each certificate is asked once which of the two signed
it: one of the client CA speaks for itself, one of the front-proxy CA speaks for whom its headers name. A connection
outlives its certificate, so the end is compared at every request.
Source: apiserver pkg/authentication/request/{x509,headerrequest}.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Literal
from urllib.parse import unquote
from weakref import WeakKeyDictionary

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.x509.oid import NameOID

from kapi.authn.user import AUTHENTICATED, CREDENTIAL_ID, User
from kapi.errors import Unauthorized
from kapi.storage.cache import Cache
from kcore.contracts import revocation
from kcore.env import Env
from kcore.network.served_request import HttpRequest

PEERS_MAX = 1_024
"""The most cached certificates, each of which is parsed once; the oldest is evicted first."""
CONFIGMAPS = '/registry/configmaps/'
REVOKED_KEY = f'{CONFIGMAPS}kube-system/{revocation.CONFIGMAP}'
EXTRA_PREFIX = 'x-remote-extra-'


@dataclass(frozen=True, slots=True)
class Peer:
    """The client of a TLS connection, as its certificate describes it."""

    user: User | None
    name: str
    begins: datetime
    expires: datetime
    speaks: Literal['for itself', 'for others']


class Peers:
    """Reads client certificates, once each."""

    def __init__(self, env: Env, proxy_ca: Path | None, note_expiry: Callable[[float], None]) -> None:
        self._note_expiry = note_expiry
        self._env = env
        self._proxy_ca = proxy_ca
        self._proxy_authorities()
        self._known: dict[bytes, Peer] = {}
        self._connected: WeakKeyDictionary[ssl.SSLObject, Peer | None] = WeakKeyDictionary()
        """The peer of each connection. It is cached because OpenSSL encodes the certificate anew at each call."""

    def of(self, request: HttpRequest) -> Peer | None:
        """The request's peer; None without a certificate.

        Raises Unauthorized if the certificate has expired since the connection was made.
        """
        transport = request.transport
        tls = transport.get_extra_info('ssl_object') if transport is not None else None
        if tls is None:
            return None
        try:
            peer = self._connected[tls]
        except KeyError:
            peer = self._connected[tls] = self._identify(tls)
        if peer is None:
            return None
        left_s = (peer.expires - self._env.clock.wall()).total_seconds()
        self._note_expiry(left_s)
        if left_s <= 0:
            raise Unauthorized
        return peer

    def _identify(self, tls: ssl.SSLObject) -> Peer | None:
        der = tls.getpeercert(True)
        if not der:
            return None
        if der not in self._known:
            if len(self._known) >= PEERS_MAX:
                self._known.pop(next(iter(self._known)))
            self._known[der] = self._read(x509.load_der_x509_certificate(der))
        return self._known[der]

    def _proxy_authorities(self) -> list[x509.Certificate]:
        """The front-proxy CAs, read from the file each time because they rotate."""
        return x509.load_pem_x509_certificates(self._env.disk.read(self._proxy_ca)) if self._proxy_ca else []

    def _read(self, cert: x509.Certificate) -> Peer:
        names = [str(a.value) for a in cert.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
        groups = [str(a.value) for a in cert.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)]
        name = names[-1] if names else ''
        extra = {CREDENTIAL_ID: (f'X509SHA256={cert.fingerprint(hashes.SHA256()).hex()}',)}
        user = User(name, (*groups, AUTHENTICATED), extra=extra) if name else None
        proxy = any(_signed(cert, authority) for authority in self._proxy_authorities())
        return Peer(
            user, name, cert.not_valid_before_utc, cert.not_valid_after_utc, 'for others' if proxy else 'for itself'
        )


def _signed(cert: x509.Certificate, authority: x509.Certificate) -> bool:
    try:
        cert.verify_directly_issued_by(authority)
    except (ValueError, TypeError, InvalidSignature):
        return False
    return True


class ClientCertificate:
    """Authenticates connections that showed a certificate of the client CA."""

    name = 'x509'

    def __init__(self, peers: Peers, cache: Cache) -> None:
        self._peers = peers
        self._configmaps = cache.resource(CONFIGMAPS)

    async def authenticate(self, request: HttpRequest) -> User | None:
        peer = self._peers.of(request)
        if peer is None or peer.user is None or peer.speaks != 'for itself':
            return None
        listed = self._configmaps.entries.get(REVOKED_KEY)
        if listed and revocation.revoked(listed.obj.get('data') or {}, peer.name, peer.user.groups, peer.begins):
            raise Unauthorized
        return peer.user


class FrontProxy:
    """Authenticates by `X-Remote-*` headers from a proxy whose certificate the front-proxy CA signed."""

    name = 'front proxy'

    def __init__(self, peers: Peers, allowed_names: tuple[str, ...] = ()) -> None:
        self._peers = peers
        self._allowed = frozenset(allowed_names)

    async def authenticate(self, request: HttpRequest) -> User | None:
        name = request.headers.get('X-Remote-User', '')
        if not name:
            return None
        peer = self._peers.of(request)
        # These headers are ignored unless the proxy sends them; they are no reason to refuse a request.
        if peer is None or peer.speaks != 'for others' or (self._allowed and peer.name not in self._allowed):
            return None
        groups = tuple(request.headers.getall('X-Remote-Group', []))
        extra = {
            unquote(h[len(EXTRA_PREFIX) :]).lower(): tuple(request.headers.getall(h))
            for h in request.headers
            if h.lower().startswith(EXTRA_PREFIX)
        }
        return User(name, (*groups, AUTHENTICATED), request.headers.get('X-Remote-Uid', ''), extra)
