"""The contents of the projected sources `clusterTrustBundle` and `podCertificate`, by path.

Source: pkg/volume/projected/projected.go, pkg/kubelet/clustertrustbundle.
"""

from kcore.contracts.certificates import TRUST_BUNDLES
from kcore.meta.objects import Obj, labels_of, name_of, spec_of
from kcore.meta.selectors import from_label_selector
from kcore.network import pem
from knode.node.errors import VolumeError
from knode.pods.volumes.types.volume import Volume


async def trust_bundle(volume: Volume, ref: Obj) -> dict[str, bytes]:
    """The certificates of the bundle with a name, or of those with a signer and labels. No selector selects none."""
    bundles = await volume.read_all(TRUST_BUNDLES)
    if 'name' in ref:
        found = [bundle for bundle in bundles if name_of(bundle) == ref['name']]
        missing = f'ClusterTrustBundle "{ref["name"]}" not found'
    else:
        selector = from_label_selector(ref.get('labelSelector'))
        signed = (bundle for bundle in bundles if spec_of(bundle).get('signerName') == ref['signerName'])
        found = [bundle for bundle in signed if selector.matches(labels_of(bundle))]
        missing = 'combination of signerName and labelSelector matched zero ClusterTrustBundles'
    if not found and not ref.get('optional'):
        raise VolumeError(missing)
    return {ref['path']: pem.merged(spec_of(bundle)['trustBundle'] for bundle in found).encode()}


async def pod_certificate(volume: Volume, ref: Obj, index: int) -> dict[str, bytes]:
    issued = await volume.certificates.get(volume.pod, (volume.spec['name'], index))
    parts = {
        'credentialBundlePath': issued.key + issued.chain,
        'keyPath': issued.key,
        'certificateChainPath': issued.chain,
    }
    return {ref[field]: content for field, content in parts.items() if ref.get(field)}
