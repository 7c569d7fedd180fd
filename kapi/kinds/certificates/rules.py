"""Rules that the kinds of this group share, also with a pod's projected sources.

Source: pkg/apis/core/validation/names.go.
"""

import warnings

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.utils import CryptographyDeprecationWarning

from kapi.kinds import formats
from kapi.kinds.field import Field
from kcore.contracts.certificates import bundle_prefix
from kcore.meta import names

SIGNER_BYTES_MAX = 571
LIFETIME_S_MIN = 3_600
LIFETIME_S = 86_400
UNPARSABLE = (
    ValueError,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)


def signer_name(name: str) -> names.Complaints:
    if name.count('/') != 1:
        return ("must be a fully qualified domain and path of the form 'example.com/signer-name'",)
    host, path = name.split('/')
    return (
        names.dns_subdomain(host)
        or formats.domain(host)
        or next(filter(None, map(names.dns_subdomain, path.split('.'))), ())
    )


def check_signer(signer: Field, check: names.NameCheck = signer_name) -> None:
    signer.name(check)
    if signer.text.count('/') == 1:
        signer.max_bytes(SIGNER_BYTES_MAX)


def bundle_name(signer: str, name: str) -> names.Complaints:
    if not signer:
        colon = 'ClusterTrustBundle without signer name must not have ":" in its name'
        return (colon,) if ':' in name else names.dns_subdomain(name)
    prefix = bundle_prefix(signer)
    if not name.startswith(prefix):
        return (f'ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}',)
    return names.dns_subdomain(name.removeprefix(prefix))


def lifetime_s_max(signer: str) -> int:
    """The longest lifetime that a pod may ask of a signer."""
    return LIFETIME_S if f'.{signer.partition("/")[0]}'.endswith('.kubernetes.io') else 91 * LIFETIME_S


def check_user_annotations(notes: Field) -> None:
    for key in notes.value or ():
        notes.holding(key.lower()).name(_prefixed_key)
    notes.max_bytes(names.ANNOTATIONS_MAX_BYTES)


def _prefixed_key(key: str) -> names.Complaints:
    return names.label_key(key) or (() if '/' in key else ('must be a domain-prefixed key (such as "acme.io/foo")',))


def parsed_certificate(der: bytes) -> x509.Certificate | None:
    """Parse a DER certificate; None if it or its extensions cannot be read."""
    try:
        with warnings.catch_warnings(action='ignore', category=CryptographyDeprecationWarning):
            certificate = x509.load_der_x509_certificate(der)  # some public authorities have the serial number 0
        _ = certificate.extensions
    except UNPARSABLE:
        return None
    return certificate
