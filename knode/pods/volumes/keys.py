"""The private key of a pod certificate, and the empty signing request that proves its possession."""

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

_CURVES = {'ECDSAP256': ec.SECP256R1(), 'ECDSAP384': ec.SECP384R1(), 'ECDSAP521': ec.SECP521R1()}


def generate(key_type: str) -> tuple[bytes, bytes]:
    """A new key in PEM, and its request in DER. An RSA key takes up to seconds."""
    key: ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | rsa.RSAPrivateKey
    if key_type == 'ED25519':
        key = ed25519.Ed25519PrivateKey.generate()
    elif key_type in _CURVES:
        key = ec.generate_private_key(_CURVES[key_type])
    else:
        key = rsa.generate_private_key(65537, int(key_type.removeprefix('RSA')))
    digest = None if key_type == 'ED25519' else hashes.SHA256()
    request = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(key, digest)
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), request.public_bytes(Encoding.DER)
