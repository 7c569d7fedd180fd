"""Which objects a node needs: its pods, what they refer to, the volumes of their claims, and those volumes' Secrets.

A node also needs the PersistentVolumes whose files it is to delete, because it reads them once more before that.
The references are indexed as the watch cache changes, so a decision is a look-up.
Source: plugin/pkg/auth/authorizer/node/graph.go.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator

from kapi.storage.cache import Cache
from kapi.storage.entries import CacheEntry
from kapi.storage.follower import ChangeFollower
from kcore.contracts.localvolumes import LOCALVOLUMES
from kcore.contracts.simulation import SIMULATOR_USER, node_number
from kcore.meta.objects import Obj, annotations_of, spec_of, status_of
from kcore.meta.podrefs import objects_used_by

Vertex = tuple[str, str]
"""An object's namespace and name, or a node's name and a resource."""
Edge = tuple[Vertex, Vertex]
MIRROR_ANNOTATION = 'kubernetes.io/config.mirror'
VOLUMES = '/registry/persistentvolumes/'
SIMULATOR_READS = ('configmaps', 'secrets')
"""For these resources, the simulator's user name stands for all simulated nodes."""
CSI_SECRETS = ('nodeStageSecretRef', 'nodePublishSecretRef', 'nodeExpandSecretRef')
"""The Secrets that a node hands to a CSI driver. The others are for the driver's controller."""


class NodeGraph:
    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._pods = _Index(cache, '/registry/pods/', _pod_edges)
        self._volumes = _Index(cache, VOLUMES, _volume_edges)
        self._reclaimed = _Index(cache, f'/registry/{LOCALVOLUMES.group}/{LOCALVOLUMES.plural}/', _reclaim_edges)

    async def leads(self, node: str, resource: str, namespace: str, name: str) -> bool:
        """Whether a chain of references leads from the node to the object."""
        await self._volumes.follower.catch_up()
        await self._pods.follower.catch_up()
        if (namespace, name) in self._pods.targets((node, resource)):
            return True
        claims = self._pods.targets((node, 'persistentvolumeclaims'))
        if resource == 'persistentvolumes' and not namespace:
            entry = self._cache.peek(VOLUMES + name)
            if entry is not None and _claim_of(entry.obj) in claims:
                return True
            await self._reclaimed.follower.catch_up()
            return ('', name) in self._reclaimed.targets((node, resource))
        return resource == 'secrets' and any((namespace, name) in self._volumes.targets(claim) for claim in claims)


class _Index:
    """The edges that the objects of one resource contribute. Several objects may contribute the same edge."""

    def __init__(self, cache: Cache, prefix: str, edges_of: Callable[[Obj], Iterator[Edge]]) -> None:
        self.follower = ChangeFollower(cache.resource(prefix), self._put)
        self._edges_of = edges_of
        self._by_key: dict[str, tuple[Edge, ...]] = {}
        self._targets: dict[Vertex, Counter[Vertex]] = defaultdict(Counter)

    def targets(self, source: Vertex) -> Collection[Vertex]:
        self.follower.catch_up_at_once()
        return self._targets.get(source, ())

    def _put(self, key: str, entry: CacheEntry | None) -> None:
        new = tuple(self._edges_of(entry.glance())) if entry is not None else ()
        old = self._by_key.get(key, ())
        if new == old:
            return
        for source, target in new:
            self._targets[source][target] += 1
        for source, target in old:
            counts = self._targets[source]
            counts[target] -= 1
            if not counts[target]:
                del counts[target]
            if not counts:
                del self._targets[source]
        if new:
            self._by_key[key] = new
        else:
            del self._by_key[key]


def _pod_edges(pod: Obj) -> Iterator[Edge]:
    node = spec_of(pod).get('nodeName')
    if node:
        namespace = pod['metadata'].get('namespace', '')
        for resource, name in _needed_by(pod):
            yield (node, resource), (namespace, name)
            if resource in SIMULATOR_READS and node_number(node):
                yield (SIMULATOR_USER, resource), (namespace, name)


def _needed_by(pod: Obj) -> Iterator[tuple[str, str]]:
    """The resource and name of a pod, and of each object that it refers to."""
    spec = spec_of(pod)
    status = status_of(pod)
    name = pod['metadata']['name']
    yield 'pods', name
    if MIRROR_ANNOTATION in annotations_of(pod):  # its node has written it, and must not choose its own permissions
        return
    yield from objects_used_by(spec, name)
    claims = [*(spec.get('resourceClaims') or ()), *(status.get('resourceClaimStatuses') or ())]
    for claim in (*claims, status.get('extendedResourceClaimStatus') or {}):
        if claim.get('resourceClaimName'):
            yield 'resourceclaims', claim['resourceClaimName']
    if spec.get('serviceAccountName'):
        yield 'serviceaccounts', spec['serviceAccountName']


def _reclaim_edges(local: Obj) -> Iterator[Edge]:
    """The edge from a LocalVolume's node to the PersistentVolume whose files it is to delete or recycle."""
    spec = spec_of(local)
    source = spec.get('nodeName', ''), 'persistentvolumes'
    if spec.get('deleted'):
        yield source, ('', local['metadata']['name'])
    elif spec.get('recycle'):
        yield source, ('', spec.get('owner', ''))


def _claim_of(volume: Obj) -> Vertex:
    """The claim that a volume is bound to. A claim's `volumeName` does not count, since any user can set it."""
    ref = spec_of(volume).get('claimRef') or {}
    return ref.get('namespace') or '', ref.get('name') or ''


def _volume_edges(volume: Obj) -> Iterator[Edge]:
    """The edges from a volume's claim to the Secrets that mounting it needs. Source: VisitPVSecretNames."""
    spec = spec_of(volume)
    claim = _claim_of(volume)
    azure = spec.get('azureFile') or {}
    # The Secrets of these kinds of volumes are by default in the namespace of the claim.
    refs = [(spec.get(kind) or {}).get('secretRef') for kind in ('cephfs', 'flexVolume', 'iscsi', 'rbd', 'scaleIO')]
    refs.append({'namespace': azure.get('secretNamespace'), 'name': azure.get('secretName')})
    refs = [{**ref, 'namespace': ref.get('namespace') or claim[0]} for ref in refs if ref]
    refs += [(spec.get(kind) or {}).get('secretRef') for kind in ('cinder', 'storageos')]
    refs += map((spec.get('csi') or {}).get, CSI_SECRETS)
    for ref in refs:
        if ref and ref.get('name'):
            yield claim, (ref.get('namespace') or '', ref['name'])
