"""Which volumes should be attached where. Pure. Source: pkg/controller/volume/attachdetach, pkg/volume/csi."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from kcontrol.controllers.podgc.plan import is_out_of_service
from kcontrol.volumes import claims_of
from kcore.contracts.csi import attachment_name, unique_name
from kcore.meta.gvk import VOLUMEATTACHMENTS
from kcore.meta.objects import Obj, deleting, get_path, is_pod_finished, name_of, namespace_of, spec_of

Lookup = Callable[[str], Obj | None]
"""A function that finds a claim by its key, or a volume by its name."""


def wanted(pods: Iterable[Obj], claim: Lookup, volume: Lookup, drivers: Mapping[str, Obj]) -> dict[str, Obj]:
    """The VolumeAttachments that should exist, by name: one for each CSI volume that a pod uses on a node.

    `drivers` holds the CSIDrivers by name.
    """
    found: dict[str, Obj] = {}
    for pod in pods:
        node = spec_of(pod).get('nodeName')
        if not node or is_pod_finished(pod):
            continue
        for name in claims_of(pod):
            bound = claim(f'{namespace_of(pod)}/{name}')
            held = volume(str(get_path(bound, 'spec.volumeName') or '')) if bound is not None else None
            source = get_path(held, 'spec.csi') if held is not None else None
            if held is None or not source:
                continue
            driver = drivers.get(str(source.get('driver')))
            if driver is not None and get_path(driver, 'spec.attachRequired') is False:
                continue
            made = _attachment(str(source['driver']), str(source['volumeHandle']), str(node), name_of(held))
            found[name_of(made)] = made
    return found


def _attachment(driver: str, handle: str, node: str, volume: str) -> Obj:
    spec = {'attacher': driver, 'nodeName': node, 'source': {'persistentVolumeName': volume}}
    api = VOLUMEATTACHMENTS.api_version
    kind = VOLUMEATTACHMENTS.kind
    return {'apiVersion': api, 'kind': kind, 'metadata': {'name': attachment_name(driver, handle, node)}, 'spec': spec}


@dataclass(frozen=True, slots=True)
class Step:
    """The changes that one pass makes to a node's VolumeAttachments."""

    attach: tuple[Obj, ...]
    wait: tuple[Obj, ...]
    """Attachments that must wait, because another node still has their single-node volume."""
    detach: tuple[Obj, ...]
    mounted: tuple[Obj, ...] = ()
    """Attachments that are no longer wanted, but whose volumes the node still has mounted."""


def plan(
    node: str, goal: Mapping[str, Obj], everywhere: Sequence[Obj], volume: Lookup, mounted: Collection[str] = ()
) -> Step:
    """Plan the attachments of one node.

    goal: the result of `wanted` for the node's pods. everywhere: the attachments of this node and of those volumes.
    mounted: the names of the volumes that the node still uses.
    """
    there = {name_of(a): a for a in everywhere if get_path(a, 'spec.nodeName') == node}
    missing = [goal[name] for name in sorted(goal.keys() - there.keys())]
    wait = [a for a in missing if held_elsewhere(a, everywhere, volume(volume_of(a)))]
    # Attachments of other names are not ours.
    idle = [there[n] for n in sorted(there.keys() - goal.keys()) if n.startswith('csi-') and not deleting(there[n])]
    busy = [a for a in idle if (held := volume(volume_of(a))) is not None and node_name_of(held) in mounted]
    return Step(
        tuple(a for a in missing if a not in wait), tuple(wait), tuple(a for a in idle if a not in busy), tuple(busy)
    )


def mounted(node: Obj | None) -> Collection[str]:
    """The volumes that the node reports as mounted; none for a node that is gone or out of service."""
    if node is None or is_out_of_service(node):
        return ()
    return frozenset(get_path(node, 'status.volumesInUse') or ())


def volume_of(attachment: Obj) -> str:
    return str(get_path(attachment, 'spec.source.persistentVolumeName') or '')


def exclusive(volume: Obj) -> bool:
    """Whether only one node at a time may have the volume."""
    modes = get_path(volume, 'spec.accessModes') or ()
    return bool(modes) and not {'ReadWriteMany', 'ReadOnlyMany'} & set(modes)


def held_elsewhere(attachment: Obj, others: Iterable[Obj], volume: Obj | None) -> bool:
    """Whether the volume may be on only one node, and another node still has it."""
    return (
        volume is not None
        and exclusive(volume)
        and any(
            volume_of(o) == volume_of(attachment)
            and get_path(o, 'spec.nodeName') != get_path(attachment, 'spec.nodeName')
            for o in others
        )
    )


def users_of(volume: Obj, pods: Iterable[Obj]) -> list[Obj]:
    """The pods that use the claim to which the volume is bound."""
    ref = get_path(volume, 'spec.claimRef') or {}
    return [
        p
        for p in pods
        if namespace_of(p) == ref.get('namespace') and ref.get('name') in claims_of(p) and not is_pod_finished(p)
    ]


def attached(node: str, attachments: Iterable[Obj], volume: Lookup) -> list[Obj]:
    """The node's `status.volumesAttached`.

    A volume that is being detached is left out, so that it is not mounted again.
    """
    found: list[Obj] = []
    for one in attachments:
        if get_path(one, 'spec.nodeName') != node or not get_path(one, 'status.attached') or deleting(one):
            continue
        held = volume(volume_of(one))
        name = node_name_of(held) if held is not None else None
        if name:
            found.append({'name': name, 'devicePath': ''})
    return sorted(found, key=lambda v: str(v['name']))


def node_name_of(volume: Obj) -> str:
    """The name of a CSI volume in a node's status; empty for other volumes."""
    source = get_path(volume, 'spec.csi')
    return unique_name(source['driver'], source['volumeHandle']) if source else ''
