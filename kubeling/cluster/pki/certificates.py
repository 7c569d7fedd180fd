"""The cluster's certificates: one authority, one key pair a component, made once and kept in `<data>/pki`.

ECDSA P-256 throughout: a key costs a fraction of a millisecond, so that even a first start does not wait for it.
Names and groups follow kubeadm: the common name is the user, each organization a group.
Source: kubernetes.io/docs/setup/best-practices/certificates.
"""

import base64
import contextlib
import re
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kclient.certificates import alternative_names, key_pem, new_key, subject, validity_period
from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.credentials import RENEW_BEFORE_DAYS, Leaf

AUTHORITY_DAYS = 10 * 365
LEAF_DAYS = 365
BACKDATE = timedelta(days=365)
"""How far certificates are backdated, in case the clock was ahead when they were made and is corrected later."""

Period = tuple[datetime, datetime]

SERVER = ExtendedKeyUsageOID.SERVER_AUTH
CLIENT = ExtendedKeyUsageOID.CLIENT_AUTH
PEM_BLOCK = re.compile(rb'-----BEGIN.*?END [A-Z ]+-----', re.DOTALL)
DAMAGE = (ValueError, InvalidSignature, UnsupportedAlgorithm, x509.InvalidVersion, UserWarning)
"""What cryptography raises for a file with a flipped bit. Its warnings are raised where warnings are errors."""


class Authority:
    """A certificate authority in `<folder>/<name>.crt`: the cluster's own, or that of its front proxies."""

    def __init__(
        self, folder: Path, env: Env, *, name: str = 'ca', common_name: str = 'kubernetes', group: str = ''
    ) -> None:
        """group: a group that is added to every issued certificate."""
        self._group = group
        self._folder = folder
        self._env = env
        self.file = folder / f'{name}.crt'
        """The file of trusted certificates: this authority, and after a rotation the earlier ones until `forget`."""
        self._key_file = folder / f'{name}.key'
        self._bridge_file = folder / f'{name}-bridge.crt'
        self._common_name = common_name
        env.disk.mkdir(folder)
        if not env.disk.exists(self.file):
            self._create(common_name)
        self.certificate_pem = env.disk.read(self.file)
        try:
            certificates = x509.load_pem_x509_certificates(self.certificate_pem)
            key = _load_key(env.disk.read(self._key_file))
            for root in filter(_is_root, certificates):
                root.verify_directly_issued_by(root)
        except (*DAMAGE, FileNotFoundError) as e:
            why = str(e) or 'its signature is wrong'
            raise ClusterError(f'{self.file} is damaged, or {self._key_file.name} is ({why}); restore both.') from e
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise ClusterError(f'{self._key_file} is not an EC key.')
        self._key = key
        own = self._about_us(certificates)
        if own is None:
            raise ClusterError(f'{self._key_file} does not belong to {self.file}; restore both.')
        self._certificate = own
        if not self._lasting(own, LEAF_DAYS + RENEW_BEFORE_DAYS):
            self.extend(self._validity(AUTHORITY_DAYS))
        bridge = env.disk.read(self._bridge_file) if env.disk.exists(self._bridge_file) else b''
        # A rotation that was cut short may have left a bridge to an authority that never came to be.
        self._bridge = bridge if bridge and self._about_us(x509.load_pem_x509_certificates(bridge)) else b''

    def _about_us(self, certificates: Sequence[x509.Certificate]) -> x509.Certificate | None:
        return next((c for c in certificates if c.public_key() == self._key.public_key()), None)

    def _lasting(self, certificate: x509.Certificate, days: int) -> bool:
        """Whether a certificate is valid now, and stays so for this many days."""
        now = self._env.clock.wall()
        return certificate.not_valid_before_utc <= now < certificate.not_valid_after_utc - timedelta(days=days)

    def extend(self, period: Period) -> None:
        """Renew the authority's certificate with the same key, so that it is also valid in this period.

        Its validity never shrinks. So a renewal by a wrong clock is still good for those with the right time.
        """
        before = validity_period(_pem(self._certificate))
        wanted = span(before, period)
        if wanted == before:
            return
        self._certificate = self._authority(self._key, self._certificate.subject, self._key, wanted)
        certificates = x509.load_pem_x509_certificates(self.certificate_pem)
        others = b''.join(_pem(c) for c in certificates if c.public_key() != self._key.public_key())
        self.certificate_pem = _pem(self._certificate) + others
        self._env.disk.replace(self.file, self.certificate_pem, mode=0o644)

    def rotate(self) -> Authority:
        """Give the authority a new key under the same name. What the old one has signed stays good until `forget`.

        The old key cross-signs the new authority before it is discarded. That certificate goes with every new leaf, so
        clients that trust only the old authority accept the new leaves.
        """
        key = new_key()
        bridge = self._authority(key, self._certificate.subject, self._key)
        root = self._authority(key, self._certificate.subject, key)
        disk = self._env.disk
        disk.replace(self._bridge_file, _pem(bridge), mode=0o644)
        disk.replace(self.file, _pem(root) + self.certificate_pem, mode=0o644)
        disk.replace(self._key_file, key_pem(key))  # last: the key says which of the authorities signs
        return self._reopened()

    def forget(self) -> Authority:
        """Trust only the newest authority from now on."""
        self._env.disk.replace(self.file, _pem(self._certificate), mode=0o644)
        self._env.disk.remove(self._bridge_file)
        return self._reopened()

    def _reopened(self) -> Authority:
        return Authority(self._folder, self._env, name=self.file.stem, common_name=self._common_name, group=self._group)

    def _create(self, common_name: str) -> None:
        key = new_key()
        name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
        # The key first: a crash in between leaves no certificate without its key.
        self._env.disk.replace(self._key_file, key_pem(key))
        self._env.disk.replace(self.file, _pem(self._authority(key, name, key)), mode=0o644)

    def _authority(
        self,
        key: ec.EllipticCurvePrivateKey,
        name: x509.Name,
        signer: ec.EllipticCurvePrivateKey,
        period: Period | None = None,
    ) -> x509.Certificate:
        """Create an authority's certificate, signed by itself or by the previous authority."""
        usage = x509.KeyUsage(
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
        builder = (
            self._builder(name, name, key, period or self._validity(AUTHORITY_DAYS))
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .add_extension(usage, critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
        )
        return builder.sign(signer, hashes.SHA256())

    def _validity(self, days: int) -> Period:
        now = self._env.clock.wall()
        return now - BACKDATE, now + timedelta(days=days)

    def _builder(
        self, subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, period: Period
    ) -> x509.CertificateBuilder:
        start, end = period
        return (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(issuer)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(start)
            .not_valid_after(end)
        )

    def ensure(self, leaf: Leaf, *, anew: bool = False) -> tuple[Path, Path]:
        """Certificate and key files of `leaf`, made now unless good ones exist and `anew` does not say otherwise."""
        if self._group:
            leaf = replace(leaf, groups=(*leaf.groups, self._group))
        certificate = self._folder / f'{leaf.name}.crt'
        key = self._folder / f'{leaf.name}.key'
        if anew or not self._good(certificate, key, leaf):
            chain, private = self.issue(leaf)
            self._env.disk.replace(key, private)
            self._env.disk.replace(certificate, chain, mode=0o644)
        return certificate, key

    def _good(self, certificate: Path, key: Path, leaf: Leaf) -> bool:
        if not (self._env.disk.exists(certificate) and self._env.disk.exists(key)):
            return False
        chain = self._env.disk.read(certificate)
        secret = self._env.disk.read(key)
        try:
            have, *_ = x509.load_pem_x509_certificates(chain)
            have.verify_directly_issued_by(self._certificate)  # the authority may have been replaced
            private = _load_key(secret)
        except DAMAGE:  # a leaf is cheap
            return False
        if not isinstance(private, ec.EllipticCurvePrivateKey) or private.public_key() != have.public_key():
            return False
        # OpenSSL is stricter about PEM than `cryptography`. This also replaces a key in the form of PKCS #8.
        if not (chain.startswith(_pem(have)) and secret == key_pem(private)):
            return False
        return self._lasting(have, RENEW_BEFORE_DAYS) and have.subject == _subject(leaf) and _serves(have, leaf)

    def period(self, leaf: Leaf) -> Period:
        """When the certificate of `leaf` begins and ends. Raises FileNotFoundError, ValueError."""
        return validity_period(self._env.disk.read(self._folder / f'{leaf.name}.crt'))

    def issue(self, leaf: Leaf) -> tuple[bytes, bytes]:
        """A new certificate with its chain, and its key."""
        key = new_key()
        issuer = self._certificate.subject
        builder = (
            self._builder(_subject(leaf), issuer, key, self._validity(LEAF_DAYS))
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.ExtendedKeyUsage([SERVER, CLIENT] if leaf.serves else [CLIENT]), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )
        if leaf.serves:
            builder = builder.add_extension(alternative_names(leaf.serves), critical=False)
        return _pem(builder.sign(self._key, hashes.SHA256())) + self._bridge, key_pem(key)

    def sign_again(self, serving: x509.Certificate) -> bytes:
        """Another authority's serving certificate as one of ours, with its key and names. Raises ValueError."""
        builder = (
            x509.CertificateBuilder(
                self._certificate.subject,
                serving.subject,
                serving.public_key(),
                x509.random_serial_number(),
                serving.not_valid_before_utc.replace(tzinfo=None),
                serving.not_valid_after_utc.replace(tzinfo=None),
            )
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.ExtendedKeyUsage([SERVER]), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )
        for names in (e for e in serving.extensions if isinstance(e.value, x509.SubjectAlternativeName)):
            builder = builder.add_extension(names.value, critical=names.critical)
        return _pem(builder.sign(self._key, hashes.SHA256()))

    def sign(self, data: bytes) -> bytes:
        return self._key.sign(data, ec.ECDSA(hashes.SHA256()))

    def signing_key(self, name: str) -> Path:
        """The file of keys for service account tokens, created if missing. The first key signs, and all are trusted."""
        file = self._folder / f'{name}.key'
        if not self._env.disk.exists(file):
            self._env.disk.replace(file, key_pem(new_key()))
        return file

    def verifying_keys(self, name: str) -> Path:
        """Write the public halves of the signing keys to a file. kube-apiserver cannot derive them from PKCS #8."""
        blocks = PEM_BLOCK.findall(self._env.disk.read(self.signing_key(name)))
        try:
            keys = [_load_key(block).public_key() for block in blocks]
        except DAMAGE as e:
            raise ClusterError(f'{self.signing_key(name)} is damaged; restore it.') from e
        form = serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        file = self._folder / f'{name}.pub'
        self._env.disk.replace(file, b''.join(key.public_bytes(*form) for key in keys), mode=0o644)
        return file

    def renew_signing_key(self, name: str) -> None:
        """Add a new signing key. Tokens of the earlier keys stay valid."""
        file = self.signing_key(name)
        self._env.disk.replace(file, key_pem(new_key()) + self._env.disk.read(file))

    def forget_signing_keys(self, name: str) -> None:
        """Drop all keys but the one that signs now, which invalidates the tokens of the others."""
        file = self.signing_key(name)
        first = PEM_BLOCK.search(self._env.disk.read(file))
        if first is None:
            raise ClusterError(f'{file} is damaged; restore it.')
        self._env.disk.replace(file, first[0] + b'\n')

    def secret_keys(self, name: str) -> Path:
        """A file of keys for encryption at rest: `<key name> <base64>` a line, the first one encrypts."""
        file = self._folder / name
        if not self._env.disk.exists(file):
            self._env.disk.replace(file, _secret_key(1))
        return file

    def renew_secret_keys(self, name: str) -> None:
        """Add a new encryption key.

        The earlier ones stay: only the API servers know when nothing needs them any more.
        """
        file = self.secret_keys(name)
        lines = self._env.disk.read(file)
        numbers = [int(n) for n in re.findall(rb'^key-(\d+) ', lines, re.MULTILINE)]
        self._env.disk.replace(file, _secret_key(max(numbers, default=0) + 1) + lines)


def span(one: Period, other: Period) -> Period:
    """The shortest period that contains both."""
    return min(one[0], other[0]), max(one[1], other[1])


def signed_by(authorities: bytes, data: bytes, signature: bytes) -> bool:
    """Whether `Authority.sign` of one of these certificates (PEM) made the signature."""
    for certificate in x509.load_pem_x509_certificates(authorities):
        key = certificate.public_key()
        if isinstance(key, ec.EllipticCurvePublicKey):
            with contextlib.suppress(InvalidSignature):
                key.verify(signature, data, ec.ECDSA(hashes.SHA256()))
                return True
    return False


def _load_key(pem: bytes) -> PrivateKeyTypes:
    """Read a private key. Raises one of DAMAGE."""
    key = serialization.load_pem_private_key(pem, None)
    if isinstance(key, ec.EllipticCurvePrivateKey):  # cryptography 44 does not compare the two halves of the file
        derived = ec.derive_private_key(key.private_numbers().private_value, key.curve)
        if derived.public_key() != key.public_key():
            raise ValueError('its secret does not fit its public key')
    return key


def _is_root(certificate: x509.Certificate) -> bool:
    """Whether a certificate is self-signed. Either of two signs suffices, since a flipped bit may have removed one."""
    if certificate.issuer == certificate.subject:
        return True
    ids = [e.value.key_identifier for e in certificate.extensions if hasattr(e.value, 'key_identifier')]
    return len(set(ids)) < len(ids)


def _secret_key(number: int) -> bytes:
    return f'key-{number} {base64.b64encode(AESGCM.generate_key(bit_length=256)).decode()}\n'.encode()


def _subject(leaf: Leaf) -> x509.Name:
    return subject(leaf.user, leaf.groups)


def _serves(have: x509.Certificate, leaf: Leaf) -> bool:
    if not leaf.serves:
        return True
    try:
        extension = have.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return False
    return set(alternative_names(leaf.serves)) <= set(extension.value)


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)
