"""The reclaim policy Recycle: empty a released volume, and make it available again.

Upstream runs `rm -rf` in a pod on any node (pkg/volume/plugins.go). Here only an `nfs` volume gets such a pod. Agents
empty a `hostPath` volume or one of our provisioner, on each machine where a pod has used the claim.

If no pod is known to have used the volume, it must fit exactly one machine. Otherwise it stays Released, with an Event.
An agent refuses a directory that contains its home, its data directory or its volume store.
"""

from collections.abc import Iterable

from kcontrol.controller import Ctx, Result, Watching, controller, no_keys
from kcontrol.controllers.localstorage import recycler_pod
from kcontrol.controllers.localstorage.released import VolumeInUse, confirm_unused
from kcontrol.controllers.localstorage.stores import RETRY, VolumeRefusal, is_ready, nodes_of, order
from kcontrol.controllers.volumebinder.plan import recycled_directory
from kcontrol.volumes import BOUND_BY_CONTROLLER, by_used_claim, is_reachable_from
from kcore.contracts.holders import HOLDER, folder_of_node, holder_of
from kcore.contracts.localvolumes import (
    LOCALVOLUMES,
    OWN_ROOT,
    STORE_KEY,
    claim_key,
    recycling_prefix,
    store_of,
    store_of_node,
)
from kcore.meta.gvk import NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS
from kcore.meta.objects import (
    Obj,
    annotations_of,
    get_path,
    labels_of,
    name_of,
    status_of,
    uid_of,
)

USED_IN = 'storage.kubeling.dev/used-in'
"""Annotation of a volume: the stores of the nodes whose pods have used its claim."""


def _volumes_of_pod(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    if recycled := recycler_pod.volume_of(new or old or {}):
        return recycled
    if new is None or get_path(old or {}, 'spec.nodeName'):
        return ()
    claims = (c.get(PERSISTENTVOLUMECLAIMS, key) for key in by_used_claim(new))
    return filter(None, (get_path(claim or {}, 'spec.volumeName') for claim in claims))


def _recycled(local: Obj) -> Iterable[str]:
    return (local['spec'].get('owner', ''),) if local['spec'].get('recycle') else ()


@controller(
    'volumerecycler',
    primary=PERSISTENTVOLUMES,
    watches=[
        Watching(PODS, _volumes_of_pod),
        Watching(LOCALVOLUMES, lambda _, old, new: _recycled(new or old or {})),
        *(Watching(r, no_keys) for r in (NODES, PERSISTENTVOLUMECLAIMS)),
    ],
)
async def reconcile(c: Ctx, name: str) -> Result | None:
    volume = c.get(PERSISTENTVOLUMES, name) or {}
    if get_path(volume, 'spec.nfs'):
        return await _reconcile_export(c, volume)
    uid = get_path(volume, 'spec.claimRef.uid')
    applies = uid and get_path(volume, 'spec.persistentVolumeReclaimPolicy') == 'Recycle' and recycled_directory(volume)
    prefix = recycling_prefix(volume)
    for local in c.indexed(LOCALVOLUMES, _recycled, name):
        if not applies or not name_of(local).startswith(prefix):
            await c.delete(LOCALVOLUMES, local)
    if not applies:
        return None
    stores = annotations_of(volume).get(USED_IN, '').split()
    if uid_of(c.get(PERSISTENTVOLUMECLAIMS, claim_key(volume)) or {}) == uid:
        await _note_use(c, volume, set(stores))
    elif status_of(volume).get('phase') == 'Released':
        try:
            await _recycle(
                c, volume, prefix, [s for s in stores if nodes_of(c, s)] if stores else _only_store(c, volume)
            )
        except VolumeRefusal as e:
            return _refused(c, volume, e)
    return None


async def _reconcile_export(c: Ctx, volume: Obj) -> Result | None:
    spec = volume['spec']
    is_released = status_of(volume).get('phase') == 'Released' and get_path(spec, 'claimRef.uid')
    if not is_released or spec.get('persistentVolumeReclaimPolicy') != 'Recycle':
        await recycler_pod.remove(c, volume)
    elif c.caught_up(name_of(volume), PODS):
        try:
            if await recycler_pod.has_emptied(c, volume):
                await _make_available(c, volume)
        except VolumeRefusal as e:
            return _refused(c, volume, e)
    return None


def _refused(c: Ctx, volume: Obj, refusal: VolumeRefusal) -> Result:
    if isinstance(refusal, VolumeInUse):
        c.event(volume, 'Normal', 'VolumeFailedRecycle', str(refusal))
    else:
        c.event(volume, 'Warning', 'VolumeFailedRecycle', f'Recycle failed: {refusal}')
    return RETRY


async def _note_use(c: Ctx, volume: Obj, known: set[str]) -> None:
    nodes = (pod['spec'].get('nodeName', '') for pod in c.indexed(PODS, by_used_claim, claim_key(volume)))
    more = {store_of_node(c.get(NODES, node) or {}) for node in nodes} - known - {''}
    if more:
        await c.patch(
            PERSISTENTVOLUMES, volume, {'metadata': {'annotations': {USED_IN: ' '.join(sorted(known | more))}}}
        )


def _only_store(c: Ctx, volume: Obj) -> list[str]:
    stores = sorted(
        {store_of_node(n) for n in c.list(NODES) if is_reachable_from(volume, name_of(n), labels_of(n))} - {''}
    )
    if len(stores) > 1:
        raise VolumeRefusal(
            f'no pod is known to have used it, and {len(stores)} machines may have its directory; '
            f'set the annotation {USED_IN} to the label {STORE_KEY} of the right node'
        )
    return stores


def _places(c: Ctx, volume: Obj, store: str) -> dict[str, str]:
    """The nodes of a volume store on which a volume's directory must be emptied, keyed by a unique id.

    An empty node name stands for any node of the store.
    """
    nodes = [] if store_of(volume) else [n for n in nodes_of(c, store) if OWN_ROOT in annotations_of(n)]
    return {uid_of(n): name_of(n) for n in nodes if is_reachable_from(volume, name_of(n), labels_of(n))} or {store: ''}


def _check_holder(c: Ctx, volume: Obj) -> None:
    """Refuse a volume that lies in the root directory of a removed node. Its next claim would find the files."""
    holder = holder_of(volume)
    if holder and holder.folder and holder.folder not in map(folder_of_node, nodes_of(c, holder.store)):
        raise VolumeRefusal(
            f'its directory lies in the folder {holder.folder} of a removed node; '
            f'delete the files there, and remove the annotation {HOLDER}'
        )


async def _recycle(c: Ctx, volume: Obj, prefix: str, stores: list[str]) -> None:
    if not stores:
        raise VolumeRefusal('no node has its directory')
    _check_holder(c, volume)
    path = status_of(c.get(LOCALVOLUMES, name_of(volume)) or {}).get('path') or recycled_directory(volume)
    places = {prefix + name: (store, node) for store in stores for name, node in _places(c, volume, store).items()}
    orders = {name: c.get(LOCALVOLUMES, name) for name in places}
    for name, local in orders.items():
        if local is None:
            await confirm_unused(c, volume)
            await order(c, name, *places[name], recycle=path, owner=name_of(volume))
        else:
            error = status_of(local).get('error')
            if error:
                raise VolumeRefusal(error)
    if all(local and is_ready(local) for local in orders.values()):
        await _make_available(c, volume)


async def _make_available(c: Ctx, volume: Obj) -> None:
    # A reservation that a user made stays, for the next claim of that name.
    ref = None if annotations_of(volume).get(BOUND_BY_CONTROLLER) else {'uid': None, 'resourceVersion': None}
    notes = dict.fromkeys((BOUND_BY_CONTROLLER, USED_IN, HOLDER))
    change = {'spec': {'claimRef': ref}, 'metadata': {'annotations': notes}}
    await c.patch(PERSISTENTVOLUMES, volume, change)
    c.event(volume, 'Normal', 'VolumeRecycled', 'Volume recycled')
