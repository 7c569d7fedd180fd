"""ClusterTrustBundle: certificates of authorities, which pods can mount.

Source: pkg/apis/certificates/validation/validation.go.
"""

from collections import defaultdict
from functools import partial

from cryptography import x509

from kapi.kinds.base import PlainStrategy
from kapi.kinds.certificates.rules import bundle_name, check_signer, parsed_certificate
from kapi.kinds.field import Field
from kapi.kinds.printing import NONE, text
from kapi.registry.kind import Kind, PrinterColumn
from kcore.contracts.certificates import TRUST_BUNDLES
from kcore.meta import names
from kcore.network import pem

BUNDLE_BYTES_MAX = 1 << 20
"""A larger bundle gets 422."""


class ClusterTrustBundleStrategy(PlainStrategy):
    """Validates ClusterTrustBundles. Admission checks the right to attest for the signer."""

    name_check = staticmethod(names.path_segment)
    unconditional_update = False

    def check(self, obj: Field) -> None:
        signer = obj['spec']['signerName']
        obj['metadata']['name'].optional(partial(bundle_name, signer.text))
        if signer:
            check_signer(signer)

    def check_create(self, obj: Field) -> None:
        _check_anchors(obj['spec']['trustBundle'])

    def check_update(self, obj: Field) -> None:
        obj['spec'].immutable('signerName')
        if obj['spec']['trustBundle'].changed:
            _check_anchors(obj['spec']['trustBundle'])


def _check_anchors(bundle: Field) -> None:
    if len(bundle.text.encode()) > BUNDLE_BYTES_MAX:
        bundle.too_long(BUNDLE_BYTES_MAX)
        return
    blocks = list(pem.blocks(bundle.text))
    places = defaultdict[bytes, list[str]](list)
    for index, block in enumerate(blocks):
        places[block.data].append(str(index))
    faults = [f'entry {index} {fault}' for index, block in enumerate(blocks) if (fault := _fault(block))]
    faults = faults or [f'duplicate trust anchor (indices [{" ".join(p)}])' for p in places.values() if len(p) > 1]
    for fault in faults if blocks else ('at least one trust anchor must be provided',):
        bundle.holding('<value omitted>').invalid(fault)


def _fault(block: pem.Block) -> str:
    if block.type != pem.CERTIFICATE:
        return f'has bad block type: {block.type}'
    if block.has_headers:
        return 'has PEM block headers'
    certificate = parsed_certificate(block.data)
    if certificate is None:
        return 'does not parse as X.509'
    is_ca = any(isinstance(e.value, x509.BasicConstraints) and e.value.ca for e in certificate.extensions)
    return '' if is_ca else 'does not have the CA bit set'


KIND = Kind(
    resource=TRUST_BUNDLES,
    strategy=ClusterTrustBundleStrategy(),
    gate='ClusterTrustBundle',
    columns=(
        PrinterColumn(
            'SignerName', text('spec.signerName', NONE), description='The signer that the bundle belongs to.'
        ),
    ),
    selectable={'spec.signerName': 'spec.signerName'},
)
