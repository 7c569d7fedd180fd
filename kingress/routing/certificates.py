"""TLS contexts for the certificates in Secrets. Keys never touch a disk."""

from __future__ import annotations

import os
import ssl
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import cache
from weakref import WeakValueDictionary

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from kclient.certificates import alternative_names, key_pem, new_key, subject
from kcore import linux

Pair = tuple[bytes, bytes]
"""A certificate chain and its key, as PEM."""
_loaded: WeakValueDictionary[Pair, ssl.SSLContext] = WeakValueDictionary()
"""A cache of TLS contexts, so that a new routing table reuses those of the table in use."""


def server_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.set_alpn_protocols(['h2', 'http/1.1'])
    return context


def load(pair: Pair) -> ssl.SSLContext:
    """The TLS context for a certificate chain and its key. Raises ValueError."""
    context = _loaded.get(pair)
    if context:
        return context
    context = server_context()
    descriptor = linux.memory_file('certificate')
    try:
        os.write(descriptor, b'\n'.join(pair))
        context.load_cert_chain(f'/proc/self/fd/{descriptor}', password='')  # without one OpenSSL would prompt
    except ssl.SSLError as e:
        raise ValueError((e.reason or 'no PEM data').lower().replace('_', ' ')) from None
    finally:
        os.close(descriptor)
    _loaded[pair] = context
    return context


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
def fallback() -> ssl.SSLContext:
    """The self-signed TLS context for hosts of the ingress that have no certificate."""
    return load(self_signed('Kubeling ingress default certificate', ['ingress.local']))
