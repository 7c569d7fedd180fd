"""A small signer of pod certificates. See `kctl help pod-certificates`."""

import base64
from contextlib import suppress
from datetime import datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding

from kubeling.client import Client, NotFound, Obj, Resource, get_path, name_of, namespace_of

BUNDLES = Resource('certificates.k8s.io', 'v1', 'clustertrustbundles', 'ClusterTrustBundle', namespaced=False)
REQUESTS = Resource('certificates.k8s.io', 'v1', 'podcertificaterequests', 'PodCertificateRequest')


class Signer:
    def __init__(self, client: Client, name: str = 'example.com/pods') -> None:
        self.client, self.name = client, name
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.subject = x509.Name.from_rfc4514_string('CN=pods')

    async def run(self) -> None:
        now, is_ca = self.client.env.clock.wall(), x509.BasicConstraints(ca=True, path_length=0)
        root = self.sign(self.subject, self.key.public_key(), now, now + timedelta(days=365), is_ca)
        metadata = {'generateName': f'{self.name.replace("/", ":")}:'}
        await self.client.create(
            BUNDLES, {'metadata': metadata, 'spec': {'signerName': self.name, 'trustBundle': root}}
        )
        while True:
            async for event in self.client.watch(REQUESTS, field_selector=f'spec.signerName={self.name}'):
                request = event.object
                if event.type == 'ADDED' and not get_path(request, 'status.conditions'):
                    with suppress(NotFound):  # its pod is gone
                        status = {'status': self.issue(request)}
                        await self.client.patch(
                            REQUESTS, name_of(request), status, namespace_of(request), subresource='status'
                        )

    def identity(self, request: Obj) -> str:
        return f'spiffe://cluster.local/ns/{namespace_of(request)}/sa/{request["spec"]["serviceAccountName"]}'

    def issue(self, request: Obj) -> Obj:
        key = x509.load_der_x509_csr(base64.b64decode(request['spec']['stubPKCS10Request'])).public_key()
        start = self.client.env.clock.wall().replace(microsecond=0)
        lifetime = timedelta(seconds=request['spec']['maxExpirationSeconds'])
        names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(self.identity(request))])
        return {
            'certificateChain': self.sign(x509.Name([]), key, start, start + lifetime, names),
            'notBefore': start.isoformat(),
            'beginRefreshAt': (start + lifetime / 2).isoformat(),
            'notAfter': (start + lifetime).isoformat(),
            'conditions': [
                {'type': 'Issued', 'status': 'True', 'reason': 'Signed', 'lastTransitionTime': start.isoformat()}
            ],
        }

    def sign(
        self,
        subject: x509.Name,
        key: CertificatePublicKeyTypes,
        start: datetime,
        end: datetime,
        what: x509.ExtensionType,
    ) -> str:
        builder = x509.CertificateBuilder(self.subject, subject, key, x509.random_serial_number(), start, end)
        return (
            builder.add_extension(what, critical=True)
            .sign(self.key, hashes.SHA256())
            .public_bytes(Encoding.PEM)
            .decode()
        )
