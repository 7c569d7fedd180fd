"""Resolves a claim to its persistent volume.

Source: pkg/kubelet/volumemanager/populator/desired_state_of_world_populator.go.
"""

import re
from collections import Counter
from typing import NamedTuple

from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from kcore.meta.objects import Obj, annotations_of, controller_of, deleting, status_of
from knode.node.errors import ClaimError
from knode.pods.host import Objects

GROUP = 'pv.beta.kubernetes.io/gid'
GROUP_MAX = (1 << 31) - 1


class Bound(NamedTuple):
    """A claim and its PersistentVolume."""

    claim: Obj
    persistent: Obj


def is_block(persistent: Obj) -> bool:
    return bool(persistent['spec'].get('volumeMode') == 'Block')


def group_of(persistent: Obj) -> int | None:
    """The group that a PersistentVolume gives to its pods. As in the kubelet, a malformed annotation gives none."""
    text = annotations_of(persistent).get(GROUP, '')
    return int(text) if re.fullmatch(r'\+?[0-9]{1,10}', text) and int(text) <= GROUP_MAX else None


def name_of(pod: Obj, volume: Obj) -> str | None:
    """The name of the claim that a pod's volume refers to; None if it refers to none."""
    if 'persistentVolumeClaim' in volume:
        return str(volume['persistentVolumeClaim']['claimName'])
    return f'{pod["metadata"]["name"]}-{volume["name"]}' if 'ephemeral' in volume else None


def mounted_twice(pod: Obj) -> list[str]:
    """The claims that the pod's containers mount through more than one entry of `volumes`."""
    spec = pod['spec']
    containers = (*spec['containers'], *(spec.get('initContainers') or ()))
    mounted = {mount['name'] for container in containers for mount in container.get('volumeMounts') or ()}
    uses = Counter(name_of(pod, volume) for volume in spec.get('volumes') or () if volume['name'] in mounted)
    return [name for name, count in uses.items() if name and count > 1]


async def bound_volume(objects: Objects, pod: Obj, volume: Obj) -> Bound:
    """Read a claim and its PersistentVolume. Raises VolumeError in Kubernetes' words, and kclient errors."""
    namespace = pod['metadata']['namespace']
    name = name_of(pod, volume) or ''
    where = f'error processing PVC {namespace}/{name}'
    claim = await objects.read(PERSISTENTVOLUMECLAIMS, name, namespace)
    if claim is None:
        raise ClaimError(f'{where}: failed to fetch PVC from API server: persistentvolumeclaims "{name}" not found')
    if 'ephemeral' in volume and (controller_of(claim) or {}).get('uid') != pod['metadata']['uid']:
        raise ClaimError(
            f'PVC {namespace}/{name} was not created for pod {namespace}/{pod["metadata"]["name"]} (pod is not owner)'
        )
    if deleting(claim):
        raise ClaimError(f'{where}: PVC is being deleted')
    volume_name = claim['spec'].get('volumeName')
    if status_of(claim).get('phase') != 'Bound' or not volume_name:
        raise ClaimError(f'{where}: PVC is not bound')
    found = await objects.read(PERSISTENTVOLUMES, volume_name, '')
    if found is None:
        raise ClaimError(f'{where}: failed to fetch PV {volume_name} from API server: not found')
    if (found['spec'].get('claimRef') or {}).get('uid') != claim['metadata']['uid']:
        raise ClaimError(f'{where}: PV {volume_name} is bound to another claim')
    return Bound(claim, found)
