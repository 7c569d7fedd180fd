"""Where the data of a hand-made `hostPath` or `local` PersistentVolume lie.

The path of such a volume can name another directory on each node. So the first node that mounts it records the
directory's holder on the PersistentVolume. From then on a pod gets that directory, or waits: it is never made again.
"""

import posixpath
import re
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from kcore.contracts.localvolumes import OWN_ROOT, SIMULATED_STORE, directory_of, store_of
from kcore.meta.objects import Obj, annotations_of, get_path, name_of

HOLDER = 'storage.kubeling.dev/held-by'
"""Annotation of a PersistentVolume: its `Holder`, as `STORE` or `STORE/FOLDER`."""
ANY_STORE = '*'
"""The store of files that several machines may have: those on a network file system, or of a ReadOnlyMany volume."""
NODE_FOLDER = re.compile(r'node-[0-9]+')
"""The names of the nodes' folders in a cluster's data directory."""
ROOT = 'root'
"""The name of a private node's root directory in its folder."""
OF_EACH_NODE = (
    '/bin', '/boot', '/dev', '/etc/alternatives', '/etc/cni', '/etc/group', '/etc/hostname', '/etc/hosts',
    '/etc/kubernetes', '/etc/localtime', '/etc/machine-id', '/etc/os-release', '/etc/passwd', '/etc/pki',
    '/etc/resolv.conf', '/etc/ssl/certs', '/etc/timezone', '/lib', '/lib64', '/proc', '/run', '/sbin', '/sys',
    '/usr/bin', '/usr/lib', '/usr/lib64', '/usr/sbin', '/usr/share/ca-certificates', '/usr/share/zoneinfo', '/usr/src',
    '/var/lib/kubelet', '/var/lock', '/var/log/containers', '/var/log/pods', '/var/run',
)  # fmt: skip
"""The paths that describe or serve a node. A volume in or above one of them shows its pod's node, and has no holder."""


class Holder(NamedTuple):
    """The place of a volume's directory."""

    store: str
    """The id of the machine's volume store, or ANY_STORE."""
    folder: str = ''
    """The folder of the node whose root directory has it; empty if the path leads to the machine's own files."""

    def __str__(self) -> str:
        return f'{self.store}/{self.folder}' if self.folder else self.store

    def admits(self, store: str) -> bool:
        """Whether the volume's pods may run on the nodes of this store. A simulated node needs no data."""
        return self.store in {ANY_STORE, store} or store == SIMULATED_STORE


def holder_of(volume: Obj) -> Holder | None:
    """The recorded holder of a PersistentVolume; None if no node has recorded one."""
    store, _, folder = annotations_of(volume).get(HOLDER, '').partition('/')
    return Holder(store, folder) if store else None


def normal_path(path: str) -> PurePosixPath:
    return PurePosixPath(posixpath.normpath('/' + path.lstrip('/')))


def is_of_each_node(path: PurePosixPath) -> bool:
    top = f'{path}/'.replace('//', '/')
    return any(top.startswith(f'{own}/') or own.startswith(top) for own in OF_EACH_NODE)


def held_path(volume: Obj) -> PurePosixPath | None:
    """The path of a PersistentVolume that needs a holder; None for all other volumes."""
    written = directory_of(volume)
    if not written or store_of(volume) or get_path(volume, 'spec.volumeMode') == 'Block':
        return None
    path = normal_path(written)
    return None if is_of_each_node(path) else path


def folder_of_node(node: Obj) -> str:
    """The name of the folder that has a Node's root directory; empty if it has none."""
    folder = annotations_of(node).get(OWN_ROOT, '')
    return name_of(node) if folder == 'true' else folder  # an agent of 0.9.0 does not name it


def roots_in(data: Path) -> dict[str, Path]:
    """The root directories in a cluster's data directory, by their folders. Those of removed nodes are among them."""
    return {
        root.parent.name: root for root in sorted(data.glob(f'*/{ROOT}')) if NODE_FOLDER.fullmatch(root.parent.name)
    }
