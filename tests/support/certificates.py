"""Certificates for tests: `Authority` makes sound ones as files, and `certificate` makes any other."""

import ipaddress
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

Key = ec.EllipticCurvePrivateKey
DAY = timedelta(days=1)
IS_CA = x509.BasicConstraints(ca=True, path_length=None)
SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=True,
    key_cert_sign=True,
    crl_sign=True,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    encipher_only=False,
    decipher_only=False,
)


def new_key() -> Key:
    """An elliptic-curve key, which takes microseconds to make."""
    return ec.generate_private_key(ec.SECP256R1())


def pem(item: Key | x509.Certificate) -> bytes:
    if isinstance(item, x509.Certificate):
        return item.public_bytes(Encoding.PEM)
    return item.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def subject_of(user: str, *groups: str) -> x509.Name:
    organizations = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
    return x509.Name([*organizations, x509.NameAttribute(NameOID.COMMON_NAME, user)])


def certificate(
    subject: x509.Name,
    key: Key,
    *,
    issuer: x509.Name | None = None,
    signer: Key | None = None,
    start: datetime | None = None,
    end: datetime | None = None,
    extensions: Iterable[x509.ExtensionType] = (),
    critical: Iterable[x509.ExtensionType] = (),
) -> x509.Certificate:
    """A certificate with only the given extensions.

    By default it is self-signed, and valid from yesterday to tomorrow.
    """
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(
        subject if issuer is None else issuer,
        subject,
        key.public_key(),
        x509.random_serial_number(),
        start or now - DAY,
        end or now + DAY,
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    for extension in critical:
        builder = builder.add_extension(extension, critical=True)
    return builder.sign(signer or key, hashes.SHA256())


class Authority:
    """A certificate authority in `directory/NAME.crt`. What it signs passes the strict checks of Python 3.13."""

    def __init__(self, directory: Path, name: str = 'ca') -> None:
        self.directory = directory
        self.file = directory / f'{name}.crt'
        self.key = new_key()
        self.name = subject_of(f'test-{name}')
        self.cert = self._sign(self.name, self.key, critical=[IS_CA, SIGNS_CERTIFICATES])
        self.file.write_bytes(pem(self.cert))

    def issue(self, file: str, user: str, *groups: str, host: str = 'localhost') -> tuple[Path, Path]:
        """`FILE.crt` and `FILE.key`, made once, for a client or for a server at `host` and 127.0.0.1."""
        cert_path = self.directory / f'{file}.crt'
        key_path = self.directory / f'{file}.key'
        if not cert_path.exists():
            key = new_key()
            names = x509.SubjectAlternativeName([x509.DNSName(host), x509.IPAddress(ipaddress.ip_address('127.0.0.1'))])
            cert_path.write_bytes(pem(self._sign(subject_of(user, *groups), key, names)))
            key_path.write_bytes(pem(key))
        return cert_path, key_path

    def _sign(
        self, subject: x509.Name, key: Key, *extensions: x509.ExtensionType, critical: Iterable[x509.ExtensionType] = ()
    ) -> x509.Certificate:
        identifiers = (
            x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
            x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()),
        )
        return certificate(
            subject, key, issuer=self.name, signer=self.key, extensions=(*identifiers, *extensions), critical=critical
        )
