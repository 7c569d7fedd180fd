"""Certificate authorities for the tests of client and backend certificates."""

from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from kclient.certificates import key_pem, new_key, subject

START = datetime(2020, 1, 1, tzinfo=UTC)
END = datetime(2099, 1, 1, tzinfo=UTC)
PEM = serialization.Encoding.PEM


class Certificate:
    """A certificate with its key. Without an issuer it signs itself, and each may issue others."""

    def __init__(self, name: str, issuer: Certificate | None = None, *extensions, end=END) -> None:
        self.key = new_key()
        self.name = subject(name, ())
        self.serial = x509.random_serial_number()
        signer = issuer or self
        builder = x509.CertificateBuilder(signer.name, self.name, self.key.public_key(), self.serial, START, end)
        for extension in (x509.BasicConstraints(ca=True, path_length=None), *extensions):
            builder = builder.add_extension(extension, critical=False)
        self.pem = builder.sign(signer.key, hashes.SHA256()).public_bytes(PEM)
        self.chain = self.pem + (issuer.chain if issuer else b'')
        self.pair = self.chain, key_pem(self.key)

    def revoking(self, other: Certificate) -> bytes:
        builder = x509.CertificateRevocationListBuilder(self.name, START, END)
        builder = builder.add_revoked_certificate(x509.RevokedCertificateBuilder(other.serial, START).build())
        return builder.sign(self.key, hashes.SHA256()).public_bytes(PEM)


CA = Certificate('ca')
OTHER_CA = Certificate('other ca')
ANN = Certificate('ann', CA)
STRANGER = Certificate('stranger', OTHER_CA)
CA_REF = {'group': '', 'kind': 'ConfigMap', 'name': 'ca'}
