"""Volume stores and the LocalVolumes in them: which node serves them, and how much space is left."""

import contextlib
import hashlib
from collections.abc import Iterable

from kclient.errors import AlreadyExists, NotFound
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.localstorage.usage import Usage
from kcontrol.derived import derived_index
from kcontrol.kinds import CSISTORAGECAPACITIES, STORAGECLASSES
from kcontrol.selecting import objects_matching
from kcore.contracts.localvolumes import (
    CAPACITY_ANNOTATION,
    DRIVER,
    LOCALVOLUMES,
    SIMULATED_STORE,
    STORE_KEY,
    store_of_node,
)
from kcore.meta import quantity
from kcore.meta.gvk import NODES, Resource
from kcore.meta.objects import (
    Obj,
    annotations_of,
    condition_is,
    finalizers_of,
    labels_of,
    name_of,
    status_of,
)
from kcore.meta.selectors import from_labels

RETRY = Result(5.0, settle_s=5.0)
SIMULATED_BYTES = 1 << 60
NAMESPACE = 'kube-system'


class VolumeRefusal(Exception):
    """An operation is not possible now. The text is for the user."""


def _node_by_store(node: Obj) -> Iterable[str]:
    return (store_of_node(node),)


def _node_with_capacity(node: Obj) -> Iterable[str]:
    return _node_by_store(node) if annotations_of(node).get(CAPACITY_ANNOTATION, '').isdecimal() else ()


def _by_store(local: Obj) -> Iterable[str]:
    return (local['spec']['store'],)


def _by_awaited_source(local: Obj) -> Iterable[str]:
    return () if status_of(local).get('phase') else (local['spec'].get('source', ''),)


def nodes_of(c: Ctx, store: str) -> list[Obj]:
    return c.indexed(NODES, _node_by_store, store)


def volumes_in(c: Ctx, store: str) -> list[Obj]:
    return c.indexed(LOCALVOLUMES, _by_store, store)


def is_ready(local: Obj) -> bool:
    return status_of(local).get('phase') == 'Ready' and not local['spec'].get('deleted')


def capacity(c: Ctx, store: str) -> int:
    stated = (int(annotations_of(node)[CAPACITY_ANNOTATION]) for node in c.indexed(NODES, _node_with_capacity, store))
    return min(stated, default=SIMULATED_BYTES if store == SIMULATED_STORE else 0)


def usage(c: Ctx) -> Usage:
    return derived_index(c, LOCALVOLUMES, Usage)


async def order(c: Ctx, name: str, store: str, node: str = '', **spec: object) -> None:
    """Create a LocalVolume; without `node`, for any node of the store. Raises VolumeRefusal."""
    wanted = {'store': store, 'nodeName': node} | {key: value for key, value in spec.items() if value}
    try:
        with contextlib.suppress(AlreadyExists):
            await c.client.create(LOCALVOLUMES, {'metadata': {'name': name}, 'spec': wanted})
    except NotFound:
        raise VolumeRefusal(f'the CustomResourceDefinition {LOCALVOLUMES} of the add-on "storage" is missing') from None


async def hand_over(c: Ctx, local: Obj) -> Obj:
    """Mark a LocalVolume as in use. From now on its data are never created again, nor removed as a leftover."""
    if not local['spec'].get('new'):
        return local
    return await c.patch(LOCALVOLUMES, local, {'spec': {'new': None}}, conditional=False)


async def discard(c: Ctx, local: Obj) -> bool:
    """Request the deletion of a LocalVolume's data once no copy needs them.

    Returns True if the store has no node to wait for.
    """
    name = name_of(local)
    store = local['spec']['store']
    if not local['spec'].get('deleted'):
        if c.indexed(LOCALVOLUMES, _by_awaited_source, name):
            return False
        await c.patch(LOCALVOLUMES, local, {'spec': {'deleted': True}})
    return not nodes_of(c, store)


async def spare(c: Ctx, local: Obj) -> None:
    """Withdraw the request to delete a LocalVolume's data. Its node may have been away, and not have begun."""
    if local['spec'].get('deleted') and status_of(local).get('phase') != 'Deleted':
        await c.patch(LOCALVOLUMES, local, {'spec': {'deleted': None}})


async def set_finalizer(c: Ctx, r: Resource, obj: Obj, finalizer: str, *, present: bool) -> Obj:
    held = finalizers_of(obj)
    if (finalizer in held) == present:
        return obj
    wanted = [*held, finalizer] if present else [f for f in held if f != finalizer]
    return await c.patch(r, obj, {'metadata': {'finalizers': wanted or None}})


def _stores_of_node(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    before, after = (
        (store_of_node(n), annotations_of(n).get(CAPACITY_ANNOTATION), condition_is(n, 'Ready'))
        for n in (old or {}, new or {})
    )
    return () if before == after else filter(None, (before[0], after[0]))


def _volumes_of_node(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    stores = {*_stores_of_node(c, old, new)} - {SIMULATED_STORE}
    return (name_of(v) for store in stores for v in volumes_in(c, store))


@controller('localvolume', primary=LOCALVOLUMES, watches=[Watching(NODES, _volumes_of_node)])
async def assign(c: Ctx, key: str) -> Result | None:
    """Keep each LocalVolume with a ready node of its store, and remove it after its data."""
    local = c.get(LOCALVOLUMES, key)
    if local is None:
        return None
    spec = local['spec']
    nodes = nodes_of(c, spec['store']) if spec['store'] != SIMULATED_STORE else []
    ready = [name_of(node) for node in nodes if condition_is(node, 'Ready')]
    if status_of(local).get('phase') == 'Deleted':
        await c.delete(LOCALVOLUMES, local)
    elif spec['store'] == SIMULATED_STORE:
        phase = 'Deleted' if spec.get('deleted') else 'Ready'
        await c.patch_status(LOCALVOLUMES, local, {'phase': phase, 'size': spec['size'], 'path': f'/simulated/{key}'})
    # A recycling stays with its node, which might resume it after the volume is in use again.
    elif ready and spec['nodeName'] not in ready and not (spec.get('recycle') and c.get(NODES, spec['nodeName'])):
        await c.patch(LOCALVOLUMES, local, {'spec': {'nodeName': min(ready)}})
    return None


@controller(
    'storagecapacity',
    primary=NODES,
    concerns=_stores_of_node,
    watches=[
        Watching(LOCALVOLUMES, lambda _, old, new: (v['spec']['store'] for v in (old, new) if v)),
        Watching(STORAGECLASSES, lambda c, _old, _new: filter(None, map(store_of_node, c.list(NODES)))),
        Watching(CSISTORAGECAPACITIES, lambda _, old, new: filter(None, [labels_of(new or old or {}).get(STORE_KEY)])),
    ],
)
async def publish(c: Ctx, store: str) -> Result | None:
    """Publish a volume store's free space to schedulers, as one CSIStorageCapacity for each class."""
    c.pace(store, len(nodes_of(c, store)) + usage(c).in_store[store])
    room = quantity.format(max(capacity(c, store) - usage(c).taken[store], 0), 'BinarySI')
    held = {
        name_of(x): x for x in objects_matching(c, CSISTORAGECAPACITIES, NAMESPACE, from_labels({STORE_KEY: store}))
    }
    classes = [name_of(s) for s in c.list(STORAGECLASSES) if s.get('provisioner') == DRIVER]
    for storage in classes if nodes_of(c, store) else ():
        name = 'local-' + hashlib.sha256(f'{store}/{storage}'.encode()).hexdigest()[:16]
        known = held.pop(name, None)
        if known is None:
            wanted = {
                'metadata': {'name': name, 'namespace': NAMESPACE, 'labels': {STORE_KEY: store}},
                'storageClassName': storage,
                'nodeTopology': {'matchLabels': {STORE_KEY: store}},
                'capacity': room,
            }
            with contextlib.suppress(AlreadyExists):
                await c.client.create(CSISTORAGECAPACITIES, wanted)
        elif quantity.parse(known.get('capacity') or '-1') != quantity.parse(room):
            await c.patch(CSISTORAGECAPACITIES, known, {'capacity': room}, conditional=False)
    for obsolete in held.values():
        await c.delete(CSISTORAGECAPACITIES, obsolete)
    return None
