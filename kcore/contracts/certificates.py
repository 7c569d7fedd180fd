"""What the API server, the controllers and the node agent share about trust bundles and pod certificates."""

from collections.abc import Iterator

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, status_of

CERTIFICATES_GROUP = 'certificates.k8s.io'
TRUST_BUNDLES = Resource(CERTIFICATES_GROUP, 'v1', 'clustertrustbundles', 'ClusterTrustBundle', namespaced=False)
POD_CERTIFICATE_REQUESTS = Resource(CERTIFICATES_GROUP, 'v1', 'podcertificaterequests', 'PodCertificateRequest')
KEY_TYPES = ('RSA3072', 'RSA4096', 'ECDSAP256', 'ECDSAP384', 'ECDSAP521', 'ED25519')
OUTCOME_CONDITIONS = ('Issued', 'Denied', 'Failed')
"""The types of a request's conditions. A request has at most one."""

ProjectionPlace = tuple[str, int]
"""The name of a projected volume, and the index of one of its sources."""


def bundle_prefix(signer: str) -> str:
    """The prefix of the names of a signer's ClusterTrustBundles."""
    return f'{signer.replace("/", ":")}:'


def answer_of(request: Obj) -> Obj:
    """The condition with which the signer has answered; empty while the request is pending."""
    return next((c for c in status_of(request).get('conditions') or () if c.get('type') in OUTCOME_CONDITIONS), {})


def certificate_projections(spec: Obj) -> Iterator[tuple[ProjectionPlace, Obj]]:
    """The `podCertificate` sources of a pod spec."""
    for volume in spec.get('volumes') or ():
        for index, source in enumerate((volume.get('projected') or {}).get('sources') or ()):
            if 'podCertificate' in source:
                yield (volume['name'], index), source['podCertificate']
