"""The pod that empties a released `nfs` volume with the reclaim policy Recycle.

No agent has the directory of such a volume, so a pod mounts it, as upstream's does.
Source: pkg/volume/plugins.go, pkg/volume/util/recyclerclient.
"""

from kcontrol.controller import Ctx
from kcontrol.controllers.localstorage.released import confirm_unused
from kcontrol.controllers.localstorage.stores import VolumeRefusal
from kcore.meta import quantity
from kcore.meta.gvk import PERSISTENTVOLUMES, PODS
from kcore.meta.objects import Obj, annotations_of, deleting, get_path, key_of, name_of, owner_ref, status_of

NAMESPACE = 'default'
PREFIX = 'recycler-for-'
KEY_PREFIX = f'{NAMESPACE}/{PREFIX}'
FOR_CLAIM = 'storage.kubeling.dev/recycles-claim'
"""Annotation of the pod: the uid of the claim whose data it deletes."""
SCRIPT = 'find /scrub -mindepth 1 -maxdepth 1 -exec rm -rf {} + && test -z "$(ls -A /scrub)"'
"""Empties the volume. Debian's BusyBox, which an offline cluster may have as this image, lacks `find -delete`."""
DEADLINE_MIN_S = 300
DEADLINE_S_PER_GI = 30


def volume_of(pod: Obj) -> list[str]:
    """The name of the PersistentVolume that a recycler pod empties; nothing for any other pod."""
    key = key_of(pod)
    return [key.removeprefix(KEY_PREFIX)] if key.startswith(KEY_PREFIX) else []


async def has_emptied(c: Ctx, volume: Obj) -> bool:
    """Start the volume's recycler pod, and tell whether it has succeeded. Raises VolumeRefusal if it has failed."""
    pod = _pod_of(c, volume)
    if pod is None:
        await confirm_unused(c, volume)
        await c.create(PODS, _described(volume), owner=name_of(volume))
        return False
    if annotations_of(pod).get(FOR_CLAIM) != get_path(volume, 'spec.claimRef.uid'):  # it ran for an earlier claim
        await remove(c, volume)
        return False
    status = status_of(pod)
    if status.get('phase') == 'Failed':
        raise VolumeRefusal(f'the pod {key_of(pod)} failed; see its events and its log, and delete it to try again')
    return status.get('phase') == 'Succeeded'


async def remove(c: Ctx, volume: Obj) -> None:
    """Delete the volume's recycler pod, if it has one."""
    pod = _pod_of(c, volume)
    if pod is not None and not deleting(pod):
        await c.delete(PODS, pod)


def _pod_of(c: Ctx, volume: Obj) -> Obj | None:
    pod = c.get(PODS, KEY_PREFIX + name_of(volume))
    return pod if pod is not None and FOR_CLAIM in annotations_of(pod) else None


def _described(volume: Obj) -> Obj:
    spec = volume['spec']
    gibibytes = quantity.value(spec['capacity']['storage']) >> 30
    container = {
        'name': 'pv-recycler',
        'image': 'busybox:1.37',
        'command': ['/bin/sh', '-c', SCRIPT],
        'volumeMounts': [{'name': 'vol', 'mountPath': '/scrub'}],
    }
    return {
        'metadata': {
            'name': PREFIX + name_of(volume),
            'namespace': NAMESPACE,
            'annotations': {FOR_CLAIM: spec['claimRef']['uid']},
            'ownerReferences': [owner_ref(volume, PERSISTENTVOLUMES)],
        },
        'spec': {
            'activeDeadlineSeconds': max(DEADLINE_MIN_S, DEADLINE_S_PER_GI * gibibytes),
            'restartPolicy': 'Never',
            'containers': [container],
            'volumes': [{'name': 'vol', 'nfs': {'server': spec['nfs']['server'], 'path': spec['nfs']['path']}}],
        },
    }
