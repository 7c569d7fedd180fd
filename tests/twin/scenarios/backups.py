"""Saves a scenario's objects and creates them again, as a backup tool such as Velero does."""

from collections.abc import Iterable

from kcore.meta.objects import Obj, name_of
from tests.twin.scenarios.play import Play

_KEPT_METADATA = ('labels', 'annotations', 'finalizers')
_ALLOCATED = ('nodeName', 'clusterIP', 'clusterIPs')
"""Fields of a spec that the new cluster chooses anew."""


def target_of(obj: Obj) -> str:
    return f'{obj["kind"]}/{name_of(obj)}'


async def back_up(p: Play, *kinds: str) -> list[Obj]:
    """The objects of these kinds once they rest, in the order of the kinds."""
    await p.look()
    return [obj for kind in kinds for obj in p.all(kind)]


async def lose_namespace(p: Play) -> None:
    """Delete the namespace, and create it again."""
    target = f'Namespace/{p.namespace}'
    await p.delete(target)
    await p.gone(target)
    await p.count('ServiceAccount', 0)
    await p.create(target)
    await p.count('ServiceAccount', 1)


async def restore_one(p: Play, saved: Obj, *, with_owners: bool = False) -> None:
    """Create a saved object under its name, with a new uid. Its owners, if kept, still have their old uids."""
    kept = (*_KEPT_METADATA, 'ownerReferences') if with_owners else _KEPT_METADATA
    meta = {field: value for field, value in saved['metadata'].items() if field in kept}
    spec = {field: value for field, value in saved.get('spec', {}).items() if field not in _ALLOCATED}
    fields = {field: value for field, value in saved.items() if field not in ('metadata', 'spec', 'status')}
    await p.create(target_of(saved), spec, meta=meta, **fields)


async def restore_status(p: Play, saved: Obj) -> None:
    """Write the saved status over a restored object's, apart from the generation, which has begun anew."""
    status = {field: value for field, value in saved['status'].items() if field != 'observedGeneration'}
    await p.patch(target_of(saved), 'status', status=status)
    await p.look()


async def restore(p: Play, saved: Iterable[Obj]) -> None:
    """Restore objects without their owners. Each kind rests before the next, so that no controller's cache lags."""
    by_kind: dict[str, list[Obj]] = {}
    for obj in saved:
        by_kind.setdefault(obj['kind'], []).append(obj)
    for objects in by_kind.values():
        for obj in objects:
            await restore_one(p, obj)
        await p.look()


async def orphan(p: Play, target: str) -> None:
    """Delete an owner as `kubectl delete --cascade=orphan` does."""
    await p.look()
    await p.delete(target, 'Orphan')
    await p.gone(target)
    await p.look()
