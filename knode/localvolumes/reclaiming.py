"""What a node confirms just before it deletes a volume's files, or changes their owners."""

import os
from collections.abc import Iterable
from pathlib import Path

from kclient.api import Client
from kclient.confirm import read
from kcore.contracts.localvolumes import LOCALVOLUMES, recycling_prefix
from kcore.env import Env
from kcore.meta.gvk import PERSISTENTVOLUMES
from kcore.meta.objects import Obj, deleting, get_path, name_of, status_of
from knode.runtime.shim.liveness import is_running
from knode.runtime.shim.state import STATE_FILE, latest


def live_pods(nodes: Iterable[Path], env: Env) -> list[Path]:
    """The directories of these agents' pods that may have a sandbox. Raises OSError."""
    pods = (node / 'pods' / uid for node in nodes for uid in env.disk.listdir(node / 'pods'))
    return [pod for pod in pods if _may_run(pod, env)]


def _may_run(pod: Path, env: Env) -> bool:
    try:
        state = latest(env.disk.read(pod / STATE_FILE))
    except FileNotFoundError, NotADirectoryError:  # it has no sandbox
        return False
    except ValueError:  # a damaged state does not prove that its shim has ended
        return True
    return is_running(state['pid'], state['start_ticks'], pod)


def objection_of_pods(directory: str, nodes: Iterable[Path], env: Env) -> str:
    """Why a directory's files have to stay for a pod of these agents; empty if no pod has it. Raises OSError."""
    wanted = os.path.realpath(directory)
    for pod in live_pods(nodes, env):
        volumes = pod / 'volumes'
        if any(os.path.realpath(volumes / name) == wanted for name in env.disk.listdir(volumes)):
            return f'the files stay while the pod with the uid {pod.name} has the volume'
    return ''


async def objection_of_api(client: Client, local: Obj) -> str:
    """Why the PersistentVolume no longer justifies a LocalVolume's deletion or recycling; empty if it does.

    The order may be old, because the node was down or busy. Raises kclient errors.
    """
    is_deleted = local['spec'].get('deleted')
    name = name_of(local) if is_deleted else local['spec'].get('owner', '')
    volume = await read(client, PERSISTENTVOLUMES, name)
    if volume is None:
        # A snapshot has none, and neither has what `kctl volume rm` deletes. The order is read again, because the
        # provisioner withdraws it just before it lets a retained PersistentVolume go.
        is_justified = is_deleted and (await client.get(LOCALVOLUMES, name))['spec'].get('deleted')
        return '' if is_justified else f'the files stay, because PersistentVolume {name} is gone'
    policy = get_path(volume, 'spec.persistentVolumeReclaimPolicy')
    phase = status_of(volume).get('phase')
    if is_deleted:
        is_justified = policy == 'Delete' and phase != 'Bound' and deleting(volume)
    else:  # the order's name says for which volume and claim it was made
        prefix = recycling_prefix(volume)
        is_justified = policy == 'Recycle' and phase == 'Released' and name_of(local).startswith(prefix)
    return '' if is_justified else f'the files stay, because PersistentVolume {name} has changed'
