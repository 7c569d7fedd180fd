"""The part of NodeRestriction for TokenRequests: a node gets tokens only for its pods, and for their audiences.

Source: plugin/pkg/admission/noderestriction, admitServiceAccount.
"""

from kapi.admission.chain import Attributes, look_up
from kapi.authz.union import AccessRequest, Authorizers, join_errors
from kapi.errors import NotFound
from kapi.registry.catalog import key_prefix
from kapi.storage.cache import Cache
from kcore.meta.gvk import CSIDRIVERS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, Resource
from kcore.meta.objects import Obj, spec_of

AUDIENCE_VERB = 'request-serviceaccounts-token-audience'
MIGRATED_DRIVERS = {
    'awsElasticBlockStore': 'ebs.csi.aws.com',
    'azureDisk': 'disk.csi.azure.com',
    'azureFile': 'file.csi.azure.com',
    'cinder': 'cinder.csi.openstack.org',
    'gcePersistentDisk': 'pd.csi.storage.gke.io',
    'portworxVolume': 'pxd.portworx.com',
    'vsphereVolume': 'csi.vsphere.vmware.com',
}
"""The CSI driver that has replaced each of these kinds of volumes."""


async def existing(cache: Cache, resource: Resource, name: str, namespace: str = '') -> Obj:
    """A stored object. Raises NotFound, which names the resource in the singular, as upstream's listers do."""
    found = await look_up(cache, key_prefix(resource) + (f'{namespace}/{name}' if namespace else name))
    if found is None:
        raise NotFound.of(Resource(resource.group, resource.version, resource.kind.lower(), resource.kind), name)
    return found


async def check_token_request(a: Attributes, node: str, cache: Cache, authz: Authorizers) -> None:
    """Raises Forbidden, or NotFound for a missing pod."""
    ref = spec_of(a.obj or {}).get('boundObjectRef') or {}
    if (ref.get('apiVersion'), ref.get('kind')) != ('v1', 'Pod') or not ref.get('name'):
        raise a.forbidden('node requested token not bound to a pod')
    if not ref.get('uid'):
        raise a.forbidden('node requested token with a pod binding without a uid')
    pod = await existing(cache, PODS, ref['name'], a.namespace)
    if pod['metadata']['uid'] != ref['uid']:
        raise a.forbidden(
            f'the UID in the bound object reference ({ref["uid"]}) does not match the UID in record. '
            'The object might have been deleted and then recreated'
        )
    if spec_of(pod).get('nodeName') != node:
        raise a.forbidden('node requested token bound to a pod scheduled on a different node')
    await _check_audience(a, pod, cache, authz)


async def _check_audience(a: Attributes, pod: Obj, cache: Cache, authz: Authorizers) -> None:
    """Allow only an audience that the pod's volumes ask for, or that the node is authorized for."""
    audience, *more = spec_of(a.obj or {}).get('audiences') or ['']
    if more:
        raise a.forbidden('node may only request 0 or 1 audiences')
    missing = []
    # Projected volumes come first: they need no look-up, and nearly every request is for one of them.
    for volume in sorted(spec_of(pod).get('volumes') or (), key=lambda volume: 'projected' not in volume):
        try:
            if any((wanted.get('audience') or '') == audience for wanted in await _token_requests(pod, volume, cache)):
                return
        except NotFound as e:
            missing.append(str(e))
    if missing:
        raise a.forbidden(f'error validating audience "{audience}": {join_errors(missing)}')
    decision = await authz.decide(AccessRequest(a.user, AUDIENCE_VERB, '', 'v1', audience, '', a.namespace, a.name))
    if decision.verdict != 'allow':
        why = f'{a.user.name} is not authorized to request tokens for this audience'
        if decision.error:
            why = f'error authorizing {a.user.name} to request tokens for this audience: {decision.error}'
        raise a.forbidden(f'audience "{audience}" not found in pod spec volume, {why}')


async def _token_requests(pod: Obj, volume: Obj, cache: Cache) -> list[Obj]:
    """The tokens that a volume or its CSI driver asks for. Raises NotFound for a missing claim, volume or driver."""
    if 'projected' in volume:
        sources = volume['projected'].get('sources') or ()
        return [source['serviceAccountToken'] for source in sources if 'serviceAccountToken' in source]
    meta = pod['metadata']
    claim_name = (volume.get('persistentVolumeClaim') or {}).get('claimName')
    if 'ephemeral' in volume:
        claim_name = f'{meta["name"]}-{volume["name"]}'
    if claim_name:
        claim = await existing(cache, PERSISTENTVOLUMECLAIMS, claim_name, meta['namespace'])
        volume = spec_of(await existing(cache, PERSISTENTVOLUMES, spec_of(claim).get('volumeName') or ''))
    migrated = next((driver for kind, driver in MIGRATED_DRIVERS.items() if kind in volume), '')
    driver = (volume.get('csi') or {}).get('driver') or migrated
    if not driver:
        return []
    return spec_of(await existing(cache, CSIDRIVERS, driver)).get('tokenRequests') or []
