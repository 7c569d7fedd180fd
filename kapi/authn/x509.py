"""Client certificates. One of the client CA names its user; one of the front proxies' CA names a user in headers.

TLS verifies a chain against both CA files at once, so the end of the verified chain tells which of them it belongs to.
A connection outlives its certificates and their CA, so the expiries are compared at every request.
Source: apiserver pkg/authentication/request/{x509,headerrequest}.
"""

import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import lru_cache
from pathlib import Path
from weakref import WeakKeyDictionary

import structlog
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.x509.oid import NameOID

from kapi.authn.user import CREDENTIAL_ID, User, authenticated, extra_in_headers
from kapi.config import ApiConfig
from kapi.errors import Unauthorized
from kapi.storage.cache import Cache
from kcore.contracts import revocation
from kcore.env import Env
from kcore.network.served_request import HttpRequest

log = structlog.get_logger('kapi.authn')
PEERS_MAX = 1_024
"""The most cached certificate chains, each of which is parsed once."""
CONFIGMAPS = '/registry/configmaps/'
UID = x509.ObjectIdentifier('1.3.6.1.4.1.57683.2')
"""Kubernetes' attribute of a subject for the user's uid."""

Chain = tuple[bytes, ...]
"""A client's certificate and its intermediates in DER, without the CA certificate."""


@dataclass(frozen=True, slots=True)
class Peer:
    """The client of a TLS connection, as its certificate describes it."""

    user: User | None
    """The user that the certificate itself names, if it belongs to the client CA."""
    is_proxy: bool
    is_rejected: bool
    """Whether a check has failed. A request for which the certificate yields no user is then not anonymous."""
    subject: tuple[str, tuple[str, ...]]
    """The certificate's name and groups, also if it is a proxy's."""
    begins: datetime
    expires: datetime
    ca_expires: datetime | None
    """The expiry of the chain's CA certificate; None if no CA file has that any more."""


class Certificates:
    """Authenticates requests by the client certificate of their connection."""

    def __init__(self, config: ApiConfig, env: Env, cache: Cache, note_expiry: Callable[[float], None]) -> None:
        self._config = config
        self._env = env
        self._configmaps = cache.resource(CONFIGMAPS)
        self._note_expiry = note_expiry
        self._bundles: dict[Path, bytes] = {}
        self._chains: dict[bytes, Chain] = {}
        self._connected: WeakKeyDictionary[ssl.SSLObject, Peer | None] = WeakKeyDictionary()
        """The peer of each connection. It is cached because OpenSSL encodes the certificate anew at each call."""

    def user_of(self, request: HttpRequest) -> User | None:
        """The request's user; None if no certificate names one. Raises Unauthorized for an invalid certificate."""
        transport = request.transport
        tls = transport.get_extra_info('ssl_object') if transport is not None else None
        if tls is None:
            return None
        try:
            peer = self._connected[tls]
        except KeyError:
            peer = self._connected[tls] = self._peer_of(tls)
        if peer is None:
            return None
        now = self._env.clock.wall()
        left_s = (peer.expires - now).total_seconds()
        self._note_expiry(left_s)
        if left_s <= 0:
            raise Unauthorized
        if peer.ca_expires is not None and peer.ca_expires <= now:
            peer = self._connected[tls] = self._with_renewed_ca(tls, now)
        user = peer.user
        listed = self._configmaps.entries.get(revocation.KEY)
        if listed and revocation.revoked(listed.obj.get('data') or {}, *peer.subject, peer.begins):
            raise Unauthorized
        if peer.is_proxy:
            user = _user_in_headers(request, self._config) or user
        if user is None and peer.is_rejected:
            raise Unauthorized
        return user

    def _with_renewed_ca(self, tls: ssl.SSLObject, now: datetime) -> Peer:
        """Describe a peer anew whose CA certificate has expired. Raises Unauthorized unless that was renewed."""
        peer = self._peer_of(tls)
        if peer is None or peer.ca_expires is None or peer.ca_expires <= now:
            raise Unauthorized
        return peer

    def _peer_of(self, tls: ssl.SSLObject) -> Peer | None:
        leaf = tls.getpeercert(True)
        if not leaf:
            return None
        config = self._config
        proxy_ca = config.requestheader_client_ca_file
        bundles = self._bundle(config.client_ca), self._bundle(proxy_ca) if proxy_ca else None
        try:
            return _peer(self._chain(tls, leaf), bundles, config.requestheader_allowed_names)
        except ValueError as e:  # OpenSSL accepts some encodings that are not DER
            log.info('certificate was refused', why=str(e))
            raise Unauthorized from None

    def _chain(self, tls: ssl.SSLObject, leaf: bytes) -> Chain:
        """The verified chain. A resumed session of TLS 1.2 has none, so that of its first handshake is remembered."""
        verified = tls.get_verified_chain()
        if not verified:
            return self._chains.get(leaf, (leaf,))
        chain = (leaf, *verified[1:-1])
        if len(chain) > 1:
            if len(self._chains) >= PEERS_MAX:
                self._chains.pop(next(iter(self._chains)))
            self._chains[leaf] = chain
        return chain

    def _bundle(self, file: Path) -> bytes:
        """A CA file's content, which may rotate. As in the handshake, an unusable file leaves the old one in use."""
        try:
            content = self._env.disk.read(file)
            if content != self._bundles.get(file):
                x509.load_pem_x509_certificates(content)
                self._bundles[file] = content
        except (OSError, ValueError) as e:
            log.warning('certificates were not read anew', file=str(file), err=str(e))
        return self._bundles.get(file, b'')


@lru_cache(PEERS_MAX)
def _peer(chain: Chain, bundles: tuple[bytes, bytes | None], proxy_names: tuple[str, ...]) -> Peer:
    """Describe a verified chain. `bundles` are the CA files of clients and, if there is one, of proxies."""
    links = [x509.load_der_x509_certificate(link) for link in chain]
    leaf = links[0]
    names, groups, uids = (
        tuple(str(attribute.value) for attribute in leaf.subject.get_attributes_for_oid(oid))
        for oid in (NameOID.COMMON_NAME, NameOID.ORGANIZATION_NAME, UID)
    )
    name = names[-1] if names else ''
    has_proxies = bundles[1] is not None
    client_cas, proxy_cas = (_authorities_of(links[-1], bundle) if bundle else [] for bundle in bundles)
    is_client = not has_proxies or bool(client_cas)
    is_proxy = bool(proxy_cas) and (not proxy_names or name in proxy_names)
    has_bad_uid = bool(name) and (len(uids) > 1 or '' in uids)
    user = None
    if is_client and name and not has_bad_uid:
        extra = {CREDENTIAL_ID: (f'X509SHA256={leaf.fingerprint(hashes.SHA256()).hex()}',)}
        user = authenticated(User(name, groups, ''.join(uids), extra))
    is_rejected = has_bad_uid or not is_client or (has_proxies and not is_proxy)
    expires = min(link.not_valid_after_utc for link in links)
    ca_expires = max((ca.not_valid_after_utc for ca in (*client_cas, *proxy_cas)), default=None)
    return Peer(user, is_proxy, is_rejected, (name, groups), leaf.not_valid_before_utc, expires, ca_expires)


def _authorities_of(link: x509.Certificate, bundle: bytes) -> list[x509.Certificate]:
    """The certificates of a CA file that have signed this one, or are this one."""
    return [ca for ca in x509.load_pem_x509_certificates(bundle) if ca == link or _has_signed(ca, link)]


def _has_signed(ca: x509.Certificate, link: x509.Certificate) -> bool:
    try:
        link.verify_directly_issued_by(ca)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def _user_in_headers(request: HttpRequest, config: ApiConfig) -> User | None:
    """The user that a front proxy names; None if it names none."""
    headers = request.headers

    def first(names: Sequence[str]) -> str:
        return next(filter(None, (headers.get(name, '').strip(' \t') for name in names)), '')

    name = first(config.requestheader_username_headers)
    if not name:
        return None
    groups = (group.strip(' \t') for key in config.requestheader_group_headers for group in headers.getall(key, ()))
    extra = extra_in_headers(headers, config.requestheader_extra_headers_prefix)
    return authenticated(User(name, tuple(filter(None, groups)), first(config.requestheader_uid_headers), extra))
