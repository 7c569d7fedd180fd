"""Certificates by request: make a key and a CertificateSigningRequest, and read what became of it. Pure.

Source: certificates.k8s.io/v1, client-go util/certificate/csr.
"""

import base64
from collections.abc import Sequence
from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from kcore.ip import ip_address
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, status_of

REQUESTS = Resource(
    'certificates.k8s.io', 'v1', 'certificatesigningrequests', 'CertificateSigningRequest', namespaced=False
)
CLIENT_SIGNER = 'kubernetes.io/kube-apiserver-client'
NODE_CLIENT_SIGNER = 'kubernetes.io/kube-apiserver-client-kubelet'
NODE_SERVING_SIGNER = 'kubernetes.io/kubelet-serving'


class NotIssued(Exception):
    """The request was denied or failed; the text says why."""


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    """The key as `EC PRIVATE KEY` (SEC 1), as client-go writes it. Java's fabric8 takes any PKCS #8 key for RSA."""
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    )


def subject(user: str, groups: Sequence[str]) -> x509.Name:
    """An X.509 subject whose common name is the user, and whose organizations are the groups."""
    organizations = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, g) for g in groups]
    return x509.Name([*organizations, x509.NameAttribute(NameOID.COMMON_NAME, user)])


def alternative_names(names: Sequence[str]) -> x509.SubjectAlternativeName:
    """The subjectAltName extension for these IP addresses and DNS names."""

    def general(name: str) -> x509.GeneralName:
        try:
            return x509.IPAddress(ip_address(name))
        except ValueError:
            return x509.DNSName(name)

    return x509.SubjectAlternativeName([general(n) for n in names])


def request(
    key: ec.EllipticCurvePrivateKey,
    user: str,
    groups: Sequence[str],
    *,
    signer: str,
    serves: Sequence[str] = (),
    lasts_s: int | None = None,
) -> Obj:
    """A CertificateSigningRequest to create, which the server names.

    `serves` lists the names and addresses of a serving certificate.
    """
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject(user, groups))
    if serves:
        builder = builder.add_extension(alternative_names(serves), critical=False)
    pem = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    usage = 'server auth' if signer == NODE_SERVING_SIGNER else 'client auth'
    spec: Obj = {
        'request': base64.b64encode(pem).decode(),
        'signerName': signer,
        'usages': ['digital signature', usage],
    }
    if lasts_s is not None:
        spec['expirationSeconds'] = lasts_s
    return {
        'apiVersion': REQUESTS.api_version,
        'kind': REQUESTS.kind,
        'metadata': {'generateName': 'csr-'},
        'spec': spec,
    }


def issued(csr: Obj) -> bytes | None:
    """The certificate (PEM); None while it is under way. Raises NotIssued."""
    status = status_of(csr)
    if status.get('certificate'):
        return base64.b64decode(status['certificate'])
    for condition in status.get('conditions') or ():
        if condition.get('type') in {'Denied', 'Failed'}:
            raise NotIssued(f'{condition["type"]}: {condition.get("message") or condition.get("reason") or ""}')
    return None


def validity_period(pem: bytes) -> tuple[datetime, datetime]:
    """When the first of these certificates begins and ends. Raises ValueError."""
    certificate = x509.load_pem_x509_certificate(pem)
    return certificate.not_valid_before_utc, certificate.not_valid_after_utc
