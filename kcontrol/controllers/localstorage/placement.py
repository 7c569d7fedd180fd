"""Where the volume of a claim can be made, and what fills it. Every function raises VolumeRefusal."""

from kcontrol.controller import Ctx
from kcontrol.controllers.localstorage.snapshots import SNAPSHOTS, data_of_claim, data_of_snapshot
from kcontrol.controllers.localstorage.stores import VolumeRefusal, capacity, usage
from kcontrol.volumes import class_allows_node, requested_size
from kcore.contracts.localvolumes import format_size, store_of_node
from kcore.meta.gvk import NODES
from kcore.meta.objects import Obj, condition_is, labels_of, name_of, namespace_of, spec_of


def check_claim(claim: Obj) -> None:
    if claim['spec'].get('volumeMode') == 'Block':
        raise VolumeRefusal('volumeMode Block is not supported: its volumes are directories')
    if claim['spec'].get('selector'):
        raise VolumeRefusal('a claim with a selector binds only to an existing volume')


def source_of(c: Ctx, claim: Obj) -> Obj | None:
    """The LocalVolume that the claim wants a copy of."""
    ref = claim['spec'].get('dataSourceRef') or claim['spec'].get('dataSource')
    if not ref:
        return None
    kind = (ref.get('apiGroup') or '', ref['kind'])
    key = f'{namespace_of(claim)}/{ref["name"]}'
    if ref.get('namespace') not in (None, '', namespace_of(claim)):
        raise VolumeRefusal('the data source must be in the namespace of the claim')
    if kind == ('', 'PersistentVolumeClaim'):
        source = data_of_claim(c, key)
    elif kind == (SNAPSHOTS.group, SNAPSHOTS.kind):
        source = data_of_snapshot(c, key)
    else:
        raise VolumeRefusal(f'a data source of kind {ref["kind"]} needs a volume populator')
    size = source['spec']['size']
    if requested_size(claim) < size:
        raise VolumeRefusal(
            f'the claim requests {format_size(int(requested_size(claim)))}, '
            f'less than the {format_size(size)} of {ref["kind"]} {key}'
        )
    return source


def check_room(c: Ctx, store: str, name: str, size: int) -> None:
    total = capacity(c, store)
    others = usage(c).others(store, name)
    if others + size > total:
        raise VolumeRefusal(
            f'{format_size(size)} do not fit into the volume store: other volumes have {format_size(others)} of its '
            f"{format_size(total)}. The agent's --volume-capacity (KNODE_VOLUME_CAPACITY) sets that limit, "
            'also above the size of the disk'
        )


def choose_node(c: Ctx, name: str, size: int, storage: Obj, *, selected: str, store: str) -> Obj:
    """Choose the node for a volume: the selected one, or else the ready one with the fewest volumes.

    If `store` is given, the node must serve that volume store.
    """
    if selected:
        named = c.get(NODES, selected)
        nodes: list[Obj] = [named] if named else []
    else:
        counts = usage(c).on_node
        nodes = [n for n in c.list(NODES) if condition_is(n, 'Ready') and class_allows_node(storage, labels_of(n))]
        nodes.sort(key=lambda n: (bool(spec_of(n).get('taints')), counts[name_of(n)], name_of(n)))
    what = "the volume store of the claim's data source" if store else 'a volume store'
    refusal = VolumeRefusal(f'node {selected} does not have {what}' if selected else f'no ready node has {what}')
    best = {store_of_node(n): n for n in reversed(nodes)}
    for node in nodes:
        found = store_of_node(node)
        if found and store in ('', found) and best[found] is node:
            try:
                check_room(c, found, name, size)
                return node
            except VolumeRefusal as e:
                refusal = e
    raise refusal
