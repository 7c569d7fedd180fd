"""TLS contexts for the certificates in Secrets. Keys never touch a disk."""

import ssl
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import cache
from weakref import WeakValueDictionary

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from kclient.certificates import alternative_names, key_pem, new_key, subject
from kcore.caches import FILE_BYTES_MAX, sized_cache
from kcore.network.pem_files import as_file

Pair = tuple[bytes, bytes]
"""A certificate chain and its key, as PEM."""
HTTP_PROTOCOLS = 'h2', 'http/1.1'


class ServerContext(ssl.SSLContext):
    """A TLS context that remembers its certificate and key."""

    pair: Pair


_loaded: WeakValueDictionary[tuple[Pair, bool], ServerContext] = WeakValueDictionary()
"""A cache of TLS contexts, so that a new routing table reuses those of the table in use."""


def server_context(*, http: bool = True) -> ServerContext:
    """A context without a certificate. http: it offers the versions of HTTP."""
    context = ServerContext(ssl.PROTOCOL_TLS_SERVER)
    context.options |= ssl.OP_NO_RENEGOTIATION
    if http:
        context.set_alpn_protocols(HTTP_PROTOCOLS)
    return context


def load(pair: Pair, *, http: bool = True) -> ServerContext:
    """The TLS context for a certificate chain and its key. Raises ValueError."""
    context = _loaded.get((pair, http))
    if context:
        return context
    context = server_context(http=http)
    context.pair = pair
    try:
        with as_file(pair) as path:
            context.load_cert_chain(path, password='')  # without one OpenSSL would prompt
    except ssl.SSLError as e:
        raise ValueError((e.reason or 'no PEM data').lower().replace('_', ' ')) from None
    _loaded[pair, http] = context
    return context


@sized_cache(64, FILE_BYTES_MAX)
def authorities(bundle: bytes) -> bytes:
    """The certificates of a PEM bundle without any other text. Raises ValueError."""
    try:
        found = x509.load_pem_x509_certificates(bundle)
    except x509.InvalidVersion as e:
        raise ValueError(str(e)) from None
    return b''.join(one.public_bytes(serialization.Encoding.PEM) for one in found)


def revocations(bundle: bytes) -> bytes:
    """The revocation lists of a PEM bundle without any other text. Raises ValueError."""
    start = b'-----BEGIN X509 CRL'
    try:
        found = [x509.load_pem_x509_crl(start + rest) for rest in bundle.split(start)[1:] or [b'']]
    except ValueError, x509.InvalidVersion:
        raise ValueError('ca.crl is no revocation list in PEM format') from None
    return b''.join(one.public_bytes(serialization.Encoding.PEM) for one in found)


def names(chain: bytes) -> list[str]:
    """The host names of the first certificate. Raises ValueError."""
    try:
        found = [extension.value for extension in x509.load_pem_x509_certificate(chain).extensions]
    except (x509.InvalidVersion, x509.UnsupportedGeneralNameType, x509.DuplicateExtension) as e:
        raise ValueError(f'the names of a certificate cannot be read: {e}') from None
    lists = [one.get_values_for_type(x509.DNSName) for one in found if isinstance(one, x509.SubjectAlternativeName)]
    return lists[0] if lists else []


def self_signed(common_name: str, hosts: Sequence[str]) -> Pair:
    key = new_key()
    name = subject(common_name, ())
    period = datetime(2020, 1, 1, tzinfo=UTC), datetime(2099, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), *period)
    certificate = builder.add_extension(alternative_names(hosts), critical=False).sign(key, hashes.SHA256())
    return certificate.public_bytes(serialization.Encoding.PEM), key_pem(key)


@cache
def fallback() -> ServerContext:
    """The self-signed TLS context for hosts of the ingress that have no certificate."""
    return load(self_signed('Kubeling ingress default certificate', ['ingress.local']))
