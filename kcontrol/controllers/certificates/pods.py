"""The publisher of the API server's ClusterTrustBundle, and the cleaner of PodCertificateRequests.

Source: pkg/controller/certificates/{clustertrustbundlepublisher,cleaner}.
"""

import hashlib
from collections.abc import Iterable
from contextlib import suppress

from kclient.errors import AlreadyExists, NotFound
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.rootca.reconcile import ONLY as ROOT_CA_ONLY
from kcore.contracts.certificates import POD_CERTIFICATE_REQUESTS, TRUST_BUNDLES, bundle_prefix
from kcore.meta.gvk import CONFIGMAPS
from kcore.meta.objects import Obj, name_of, namespace_of, spec_of, uid_of
from kcore.meta.times import parse_time
from kcore.network import pem

SIGNER = 'kubernetes.io/kube-apiserver-serving'
KEY = bundle_prefix(SIGNER)
"""The only key in the queue of the trust bundle's publisher."""
REQUEST_AGE_S_MAX = 15 * 60.0


def _of_bundle(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return (KEY,) if spec_of(new or old or {}).get('signerName') == SIGNER else ()


def _of_root_ca(_: Ctx, _old: Obj | None, new: Obj | None) -> Iterable[str]:
    """Queue the trust bundle when the root CA's ConfigMap in kube-system changes.

    That happens in a new cluster, and whenever the authority changes.
    """
    return (KEY,) if new is not None and namespace_of(new) == 'kube-system' else ()


@controller(
    'trustbundlepublisher',
    primary=TRUST_BUNDLES,
    concerns=_of_bundle,
    watches=[Watching(CONFIGMAPS, _of_root_ca)],
    only=ROOT_CA_ONLY,
)
async def publish(c: Ctx, _key: str) -> Result | None:
    """Keep one ClusterTrustBundle for the API server's signer, with the CA that the manager's kubeconfig trusts."""
    if c.client.config.ca_data is None:
        return None
    anchors = pem.merged([c.client.config.ca_data.decode(errors='replace')])
    name = KEY + hashlib.sha256(anchors.encode()).hexdigest()[:24]
    spec = {'signerName': SIGNER, 'trustBundle': anchors}
    held = c.get(TRUST_BUNDLES, name)
    if held is None:
        with suppress(AlreadyExists):
            await c.create(TRUST_BUNDLES, {'metadata': {'name': name}, 'spec': spec})
    elif spec_of(held) != spec:
        await c.patch(TRUST_BUNDLES, held, {'spec': spec})
    for other in [b for b in c.list(TRUST_BUNDLES) if spec_of(b).get('signerName') == SIGNER and name_of(b) != name]:
        with suppress(NotFound):
            await c.delete(TRUST_BUNDLES, other)
    return None


@controller('podcertificatecleaner', primary=POD_CERTIFICATE_REQUESTS)
async def clean(c: Ctx, key: str) -> Result | None:
    """Delete a request by its age, whether or not it was answered. The node has read the answer, or asks again."""
    request = c.get(POD_CERTIFICATE_REQUESTS, key)
    if request is None:
        return None
    created = parse_time(request['metadata']['creationTimestamp'])
    left_s = c.deadlines.left_s(uid_of(request), created, REQUEST_AGE_S_MAX - (c.now() - created).total_seconds())
    if left_s > 0:
        return Result(left_s)
    with suppress(NotFound):
        await c.delete(POD_CERTIFICATE_REQUESTS, request)
    return None
