"""The attach/detach controller: one pass for each node."""

import contextlib
from collections.abc import Iterable

from kclient.confirm import confirm_absent, confirm_version, read
from kclient.errors import AlreadyExists, NotFound
from kcontrol.controller import Ctx, Result, Watching, controller, no_keys
from kcontrol.controllers.attachdetach.plan import (
    Lookup,
    attached,
    exclusive,
    mounted,
    node_name_of,
    plan,
    users_of,
    volume_of,
    wanted,
)
from kcontrol.controllers.nodelifecycle.reconcile import by_node
from kcontrol.volumes import by_used_claim
from kcore.contracts.localvolumes import claim_key
from kcore.meta.gvk import CSIDRIVERS, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, VOLUMEATTACHMENTS
from kcore.meta.objects import Obj, condition_is, get_path, key_of, name_of, spec_of, status_of

RETRY_S = 15.0
"""A volume attached to another node is retried after this, even without an event."""
UNMOUNT_S = 360.0
"""How long a node that is not ready may keep a volume mounted that its pods no longer need."""


def node_of_pod(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The node of a pod that has claims."""
    pod = new if new is not None else old
    spec = spec_of(pod or {})
    has = any(v.get('persistentVolumeClaim') or v.get('ephemeral') for v in spec.get('volumes') or ())
    return (str(spec['nodeName']),) if has and spec.get('nodeName') else ()


def nodes_of_attachment(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The attachment's node. After a deletion, also the nodes that may have waited for its volume."""
    one = new if new is not None else old
    if one is None:
        return ()
    if new is None and _requested(c).get(volume_of(one)) == name_of(one):
        del _requested(c)[volume_of(one)]
    own = str(get_path(one, 'spec.nodeName'))
    held = c.get(PERSISTENTVOLUMES, volume_of(one))
    if new is not None or held is None:
        return (own,)
    return {own, *_nodes_of(c, _users(c, held))}


def _nodes_of(c: Ctx, pods: Iterable[Obj]) -> set[str]:
    return {node for pod in pods for node in node_of_pod(c, None, pod)}


def _users(c: Ctx, volume: Obj) -> list[Obj]:
    return users_of(volume, c.indexed(PODS, by_used_claim, claim_key(volume)))


def _by_volume(attachment: Obj) -> Iterable[str]:
    return (volume_of(attachment),)


def nodes_of_volume(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The nodes whose pods use a newly bound volume. The cache may show a volume later than its bound claim."""
    if new is None or (old is not None and claim_key(old) == claim_key(new)):
        return ()
    return _nodes_of(c, _users(c, new))


def nodes_of_claims(c: Ctx, _old: Obj | None, new: Obj | None) -> Iterable[str]:
    """Every node with a pod that uses a claim which changed."""
    if new is None:
        return ()
    return _nodes_of(c, c.indexed(PODS, by_used_claim, key_of(new)))


@controller(
    'attachdetach',
    primary=NODES,
    watches=[
        Watching(PODS, node_of_pod),
        Watching(VOLUMEATTACHMENTS, nodes_of_attachment),
        Watching(PERSISTENTVOLUMECLAIMS, nodes_of_claims),
        Watching(PERSISTENTVOLUMES, nodes_of_volume),
        Watching(CSIDRIVERS, no_keys),
    ],
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    pods = c.indexed(PODS, by_node, key)
    drivers = {name_of(d): d for d in c.list(CSIDRIVERS)}

    def volume(name: str) -> Obj | None:
        return c.get(PERSISTENTVOLUMES, name)

    there = c.indexed(VOLUMEATTACHMENTS, by_node, key)
    node = c.get(NODES, key)
    goal = wanted(pods, lambda k: c.get(PERSISTENTVOLUMECLAIMS, k), volume, drivers)
    rivals = [one for ours in goal.values() for one in c.indexed(VOLUMEATTACHMENTS, _by_volume, volume_of(ours))]
    step = plan(key, goal, there + rivals, volume, mounted(node))
    detach = [*step.detach, *_given_up(c, node, step.mounted)]
    for one in step.wait:
        _tell_multi_attach(c, volume(volume_of(one)), pods)
    unsure = [one for one in step.attach if not await attach(c, one, volume(volume_of(one)))]
    if detach:  # the node's `volumesInUse` justifies it
        await (confirm_version(c.client, NODES, node) if node is not None else confirm_absent(c.client, NODES, key))
    if node is not None:  # before anything is detached: the node must not mount it any more
        status = status_of(node)
        shown = attached(key, [one for one in there if one not in detach], volume)
        before = status.get('volumesAttached') or []
        if shown != before:
            await c.patch_status(NODES, node, {**status, 'volumesAttached': shown})
            known = {v['name'] for v in before}
            _tell_attached(c, pods, [v for v in _volumes(there, volume) if node_name_of(v) not in known])
    for one in detach:
        with contextlib.suppress(NotFound):
            await c.delete(VOLUMEATTACHMENTS, one)
    _tell_failures(c, pods, there, volume)
    return Result(RETRY_S) if step.wait or step.mounted or unsure else None


def _given_up(c: Ctx, node: Obj | None, still: Iterable[Obj]) -> list[Obj]:
    """The attachments to detach by force, because their unready node has not unmounted them within UNMOUNT_S."""
    now = c.env.clock.monotonic()
    known = c.state.setdefault('unmounting', {})
    name = name_of(node) if node is not None else ''
    since = known[name] = {name_of(one): known.get(name, {}).get(name_of(one), now) for one in still}
    if node is None or condition_is(node, 'Ready'):
        return []
    return [one for one in still if now - since[name_of(one)] >= UNMOUNT_S]


async def attach(c: Ctx, one: Obj, held: Obj | None) -> bool:
    """Create an attachment.

    Returns False instead if the volume is for one node only, and has an attachment that the cache does not show yet.
    """
    if held is not None and exclusive(held):
        last = _requested(c).get(volume_of(one), name_of(one))
        if last != name_of(one) and await read(c.client, VOLUMEATTACHMENTS, last) is not None:
            return False
        _requested(c)[volume_of(one)] = name_of(one)  # before the request, whose response may be lost
    with contextlib.suppress(AlreadyExists):
        await c.create(VOLUMEATTACHMENTS, one)
    return True


def _requested(c: Ctx) -> dict[str, str]:
    """The name of the last requested attachment of each volume that is for one node only."""
    requested: dict[str, str] = c.state.setdefault('requested', {})
    return requested


def _volumes(attachments: Iterable[Obj], volume: Lookup) -> list[Obj]:
    """The volumes of the attachments that have succeeded."""
    names = [volume_of(a) for a in attachments if get_path(a, 'status.attached')]
    return [held for held in map(volume, names) if held is not None]


def _tell_attached(c: Ctx, pods: Iterable[Obj], volumes: Iterable[Obj]) -> None:
    for held in volumes:
        for pod in users_of(held, pods):
            text = f'AttachVolume.Attach succeeded for volume "{name_of(held)}" '
            c.event(pod, 'Normal', 'SuccessfulAttachVolume', text)


def _tell_failures(c: Ctx, pods: Iterable[Obj], attachments: Iterable[Obj], volume: Lookup) -> None:
    """Report each attach error once, as an event on the pods that use the volume."""
    told: dict[str, object] = c.state.setdefault('told', {})
    for one in attachments:
        error = get_path(one, 'status.attachError')
        held = volume(volume_of(one))
        if held is None or not error or told.get(name_of(one)) == error:
            continue
        told[name_of(one)] = error
        for pod in users_of(held, pods):
            text = f'AttachVolume.Attach failed for volume "{name_of(held)}" : {error.get("message", "")}'
            c.event(pod, 'Warning', 'FailedAttachVolume', text)


def _tell_multi_attach(c: Ctx, held: Obj | None, pods: Iterable[Obj]) -> None:
    if held is None:
        return
    mine = users_of(held, pods)
    own = {name_of(p) for p in mine}
    others = [p for p in _users(c, held) if name_of(p) not in own and get_path(p, 'spec.nodeName')]
    why = "is already exclusively attached to one node and can't be attached to another"
    if others:
        why = f'is already used by pod(s) {", ".join(sorted(map(name_of, others)))}'
    for pod in mine:
        text = f'Multi-Attach error for volume "{name_of(held)}" Volume {why}'
        c.event(pod, 'Warning', 'FailedAttachVolume', text)
