"""Checks one link of a certificate chain, for the case in which OpenSSL does not (see `trust.SelfIssued`)."""

from datetime import datetime

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.x509.oid import ExtendedKeyUsageOID


def signed_leaf(leaf_pem: str, authority_der: bytes, now: datetime) -> bool:
    """Whether the authority is valid for all servers and signed this certificate, which cannot sign others."""
    try:
        leaf = x509.load_pem_x509_certificate(leaf_pem.encode())
        authority = x509.load_der_x509_certificate(authority_der)
        leaf.verify_directly_issued_by(authority)
        purposes = _extension(authority, x509.ExtendedKeyUsage)
        return (
            authority.not_valid_before_utc <= now <= authority.not_valid_after_utc
            and (purposes is None or ExtendedKeyUsageOID.SERVER_AUTH in purposes)
            and _extension(authority, x509.NameConstraints) is None
            and not _may_sign(leaf)
        )
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm, x509.DuplicateExtension:
        return False


def _may_sign(certificate: x509.Certificate) -> bool:
    constraints = _extension(certificate, x509.BasicConstraints)
    if constraints is not None:
        return constraints.ca
    usage = _extension(certificate, x509.KeyUsage)
    return certificate.version is x509.Version.v1 or (usage is not None and usage.key_cert_sign)


def _extension[E: x509.ExtensionType](certificate: x509.Certificate, kind: type[E]) -> E | None:
    return next((e.value for e in certificate.extensions if isinstance(e.value, kind)), None)
