"""The binder's two controllers, one for claims and one for volumes, and the expander."""

from collections.abc import Iterable

from kclient.confirm import confirm_version, read
from kclient.errors import ApiError
from kcontrol.controller import Ctx, Result, Watching, controller, no_keys
from kcontrol.controllers.volumebinder import plan as p
from kcontrol.derived import derived_index
from kcontrol.figures import LATE_CLASS_ERRORS, LATE_CLASSES
from kcontrol.freevolumes import FreeVolumes
from kcontrol.kinds import STORAGECLASSES
from kcontrol.volumes import (
    BIND_COMPLETED,
    BOUND_BY_CONTROLLER,
    by_reservation,
    by_used_claim,
    class_of,
    reservation_patch,
)
from kcore.contracts.gaps import Gap
from kcore.contracts.localvolumes import DRIVER, claim_key
from kcore.contracts.pace import KUBERNETES_PACE, PENDING_CLAIM
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS
from kcore.meta.objects import (
    Obj,
    annotations_of,
    get_path,
    is_pod_finished,
    key_of,
    name_of,
    status_of,
    uid_of,
)

PROVISIONED = 'The built-in provisioner makes its volume. Install one, with a StorageClass of that name or a default.'


def claims_for_volume(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The claims that name a volume, and the one that it is reserved for; all pending claims if it is not reserved."""
    volume = new or old or {}
    yield from map(key_of, c.indexed(PERSISTENTVOLUMECLAIMS, _by_volume, name_of(volume)))
    key = claim_key(volume)
    if key:
        yield key
    elif c.config.pace != KUBERNETES_PACE:
        yield from map(key_of, c.indexed(PERSISTENTVOLUMECLAIMS, _unbound, ''))


def _by_volume(claim: Obj) -> Iterable[str]:
    name = get_path(claim, 'spec.volumeName')
    return (name,) if name else ()


def _unbound(claim: Obj) -> Iterable[str]:
    return () if status_of(claim).get('phase') == 'Bound' else ('',)


def claims_of_class(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The claims that name a changed class, and those that name none, since it may be the default."""
    found = new if new is not None else old
    names = (name_of(found) if found is not None else '', '')
    return (key_of(x) for x in c.list(PERSISTENTVOLUMECLAIMS) if class_of(x) in names)


def volume_of_claim(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The volume that a claim names, and those that are reserved for it, which it may have passed over."""
    claim = new or old or {}
    return [*_by_volume(claim), *map(name_of, c.indexed(PERSISTENTVOLUMES, by_reservation, key_of(claim)))]


@controller(
    'persistentvolumeclaimbinder',
    primary=PERSISTENTVOLUMECLAIMS,
    watches=[
        Watching(PERSISTENTVOLUMES, claims_for_volume),
        Watching(STORAGECLASSES, claims_of_class),
        Watching(PODS, no_keys),
    ],
)
async def bind_claims(c: Ctx, key: str) -> Result | None:
    """Reconcile one claim. There is one worker, so that two claims cannot choose the same volume."""
    claim = c.get(PERSISTENTVOLUMECLAIMS, key)
    if claim is None:
        return None
    storage = c.get(STORAGECLASSES, class_of(claim)) if class_of(claim) else None
    waiting = [] if get_path(claim, 'spec.volumeName') else _unscheduled_users(c, claim)
    volumes = {name_of(v): v for v in _candidates(c, claim) if v is not None}
    step = p.plan_claim(claim, volumes, storage, waiting=waiting)
    if step.phase is None:
        return None
    if step.phase == 'Lost' != get_path(claim, 'status.phase'):
        for volume in volumes.values():  # the cache may lack the uid that an interrupted pass gave its claimRef
            await confirm_version(c.client, PERSISTENTVOLUMES, volume)
    if step.bind is not None and _returns_to_another(c, step.bind, claim):
        return Result(1.0)
    if step.bind is None and step.phase == 'Pending' and not get_path(claim, 'spec.volumeName'):
        given = p.default_class(claim, c.list(STORAGECLASSES))
        if given:
            await _give_class(c, claim, given)
            return None
    if step.provisioner == DRIVER:
        c.record_gap(Gap.BUILT_IN_FEATURES, PROVISIONED, PERSISTENTVOLUMECLAIMS, claim)
    if step.note is not None and not (step.phase == 'Lost' == get_path(claim, 'status.phase')):  # report a loss once
        kind, reason, message = step.note
        c.event(claim, 'Normal' if kind == 'Normal' else 'Warning', reason, message)
    if step.provisioner and annotations_of(claim).get(p.PROVISIONER) != step.provisioner:
        asked = {p.PROVISIONER: step.provisioner, p.OLD_PROVISIONER: step.provisioner}
        claim = await c.patch(PERSISTENTVOLUMECLAIMS, claim, {'metadata': {'annotations': asked}})
    if step.bind is not None:
        claim = await _bind(c, claim, step.bind)
    await c.patch_status(PERSISTENTVOLUMECLAIMS, claim, p.claim_status(claim, step.bind, step.phase))
    return None if step.phase in ('Bound', 'Lost') else Result(_resync_s(c))


def _resync_s(c: Ctx) -> float:
    """The time until a waiting claim is looked at again. Upstream has one timer for all claims."""
    if c.config.pace == KUBERNETES_PACE:
        return PENDING_CLAIM.until_tick(c.env.clock.monotonic())
    return PENDING_CLAIM.seconds


def _returns_to_another(c: Ctx, volume: Obj, claim: Obj) -> bool:
    """Whether a volume only looks free: it has lost its `claimRef`, which the pass of its bound claim will restore."""
    if claim_key(volume) or annotations_of(claim).get(BIND_COMPLETED):
        return False
    naming = c.indexed(PERSISTENTVOLUMECLAIMS, _by_volume, name_of(volume))
    return any(annotations_of(other).get(BIND_COMPLETED) for other in naming)


def _candidates(c: Ctx, claim: Obj) -> list[Obj | None]:
    """The volumes to consider for a claim: the one that it names, if any.

    Otherwise they are those reserved for it, and the best free one.
    """
    name = get_path(claim, 'spec.volumeName')
    if name:
        return [c.get(PERSISTENTVOLUMES, name)]
    free = derived_index(c, PERSISTENTVOLUMES, FreeVolumes).search(claim)
    return [*c.indexed(PERSISTENTVOLUMES, by_reservation, key_of(claim)), free.best()]


async def _give_class(c: Ctx, claim: Obj, name: str) -> None:
    try:
        await c.patch(PERSISTENTVOLUMECLAIMS, claim, {'spec': {'storageClassName': name}})
    except ApiError:
        c.figures.count(LATE_CLASS_ERRORS)
        raise
    c.figures.count(LATE_CLASSES)


def _unscheduled_users(c: Ctx, claim: Obj) -> list[str]:
    """The sorted names of the pods that use the claim and wait for a node."""
    pods = c.indexed(PODS, by_used_claim, key_of(claim))
    return sorted(name_of(pod) for pod in pods if not (is_pod_finished(pod) or get_path(pod, 'spec.nodeName')))


async def _bind(c: Ctx, claim: Obj, volume: Obj) -> Obj:
    """Bind a claim: write the volume first, which decides, and then the claim.

    Raises Conflict if either has changed.
    """
    change = reservation_patch(volume, claim)
    if change is not None:
        volume = await c.patch(PERSISTENTVOLUMES, volume, change)
    await c.patch_status(PERSISTENTVOLUMES, volume, {**status_of(volume), 'phase': 'Bound'})
    notes = annotations_of(claim)
    if get_path(claim, 'spec.volumeName') == name_of(volume) and notes.get(BIND_COMPLETED):
        return claim
    change = {'metadata': {'annotations': {BIND_COMPLETED: 'yes'}}}
    if not get_path(claim, 'spec.volumeName'):
        change['spec'] = {'volumeName': name_of(volume)}
        change['metadata']['annotations'][BOUND_BY_CONTROLLER] = 'yes'
    return await c.patch(PERSISTENTVOLUMECLAIMS, claim, change)


@controller(
    'persistentvolumebinder',
    primary=PERSISTENTVOLUMES,
    watches=[Watching(PERSISTENTVOLUMECLAIMS, volume_of_claim)],
)
async def keep_volumes(c: Ctx, key: str) -> Result | None:
    volume = c.get(PERSISTENTVOLUMES, key)
    if volume is None:
        return None
    ref = get_path(volume, 'spec.claimRef')
    claim = await _claim(c, volume, ref) if ref else None
    step = p.plan_volume(volume, claim)
    if step.phase == 'Failed' == get_path(volume, 'status.phase'):
        return None
    if step.note is not None:
        c.event(volume, 'Warning', step.note[1], step.note[2])
    if step.claim_ref is not None:
        gone = dict.fromkeys((get_path(volume, 'spec.claimRef') or {}).keys() - step.claim_ref.keys())
        volume = await c.patch(PERSISTENTVOLUMES, volume, {'spec': {'claimRef': gone}})
    if step.unbind:
        change = {'spec': {'claimRef': None}, 'metadata': {'annotations': {BOUND_BY_CONTROLLER: None}}}
        volume = await c.patch(PERSISTENTVOLUMES, volume, change)
    status = {k: v for k, v in status_of(volume).items() if k not in ('message', 'reason')}
    status |= {'phase': step.phase} | ({'message': step.note[2]} if step.note is not None else {})
    await c.patch_status(PERSISTENTVOLUMES, volume, status)
    return None


async def _claim(c: Ctx, volume: Obj, ref: Obj) -> Obj | None:
    """The claim that a volume's `claimRef` names.

    A volume without its claim is released, and may lose its data. So the cache only counts if it has that very claim.
    """
    for claim in c.indexed(PERSISTENTVOLUMECLAIMS, _by_volume, name_of(volume)):
        if uid_of(claim) == ref.get('uid'):  # it outweighs a name that was edited
            return claim
    name = str(ref.get('name'))
    namespace = str(ref.get('namespace'))
    held = c.get(PERSISTENTVOLUMECLAIMS, f'{namespace}/{name}')
    if not ref.get('uid') or (held is not None and uid_of(held) == ref['uid']):
        return held
    return await read(c.client, PERSISTENTVOLUMECLAIMS, name, namespace)


@controller('persistentvolumeexpander', primary=PERSISTENTVOLUMECLAIMS)
async def expand(c: Ctx, key: str) -> Result | None:
    """Emit an event that explains why a claim does not grow: only its driver can expand the volume."""
    claim = c.get(PERSISTENTVOLUMECLAIMS, key)
    if claim is not None and p.needs_growth(claim):
        c.event(claim, 'Normal', 'ExternalExpanding', 'waiting for an external controller to expand this PVC')
    return None
