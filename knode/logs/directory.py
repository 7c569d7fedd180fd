"""The logs of a node's pods in the kubelet's layout, which log shippers find at `/var/log`.

    pods/NAMESPACE_POD_UID/CONTAINER/RESTARTS.log     the file; `logs` in the pod's directory leads to its folder
    containers/POD_NAMESPACE_CONTAINER-ID.log         a link to that file below /var/log/pods

Source: pkg/kubelet/kuberuntime/{helpers,legacy}.go.

In the default mode, a pod that mounts `/var/log` gets the machine's if that has both folders. The agent creates them
for a writable mount, if it may. Otherwise the pod sees the machine's entries as of its container's start, and files
that it adds go to `log` in the node's data directory.
"""

import contextlib
import os
import stat
from collections.abc import Collection
from pathlib import Path

from kcore import presence
from kcore.meta.objects import Obj
from knode.images.layers.removal import remove_tree
from knode.logs.live import files

VAR_LOG = '/var/log'
NAME_BYTES_MAX = 255
OWN_LOG_FOLDERS = ('pods', 'containers')


class LogDirectory:
    def __init__(self, root: Path) -> None:
        self.root = root
        self._pods, self._containers = (root / name for name in OWN_LOG_FOLDERS)

    def open(self, pod: Obj, link: Path) -> None:
        """Create a pod's folder, and the link to it. A directory at `link` keeps the pod's logs. Raises OSError."""
        meta = pod['metadata']
        name = f'{meta["namespace"]}_{meta["name"]}'[: NAME_BYTES_MAX - len(meta['uid']) - 1] + f'_{meta["uid"]}'
        self._containers.mkdir(0o755, parents=True, exist_ok=True)
        (self._pods / name).mkdir(0o755, parents=True, exist_ok=True)
        if not os.path.lexists(link):
            link.symlink_to(os.path.relpath(self._pods / name, link.parent))

    def add(self, pod: Obj, container_id: str, log: Path) -> None:
        """Link the log of a container that has started, and drop the links of its deleted logs. Raises OSError."""
        meta = pod['metadata']
        container = log.parent.name
        link = log.parent.parent
        if not presence.is_symlink(link):
            return
        files.create(log)
        folder = link.readlink().name
        if log.stem not in {'0', '1'}:
            self._unlink_deleted(f'{VAR_LOG}/pods/{folder}/{container}/')
        name = f'{meta["name"]}_{meta["namespace"]}_{container}-{container_id}'[: NAME_BYTES_MAX - len('.log')]
        (self._containers / f'{name}.log').unlink(missing_ok=True)
        (self._containers / f'{name}.log').symlink_to(f'{VAR_LOG}/pods/{folder}/{container}/{log.name}')

    def uids(self) -> set[str]:
        return {folder.name.rpartition('_')[2] for folder in self._pods.glob('*')}

    def remove(self, uids: Collection[str]) -> None:
        """Delete the logs of these pods. Blocks, and raises OSError."""
        for folder in [f for f in self._pods.glob('*') if f.name.rpartition('_')[2] in uids]:
            self._unlink_deleted(f'{VAR_LOG}/pods/{folder.name}/', every=True)
            remove_tree(folder)

    def _unlink_deleted(self, prefix: str, *, every: bool = False) -> None:
        for name in os.listdir(self._containers):
            with contextlib.suppress(OSError):  # it is a shipper's file, or has just gone
                path = f'{self._containers}/{name}'
                target = os.readlink(path)
                if target.startswith(prefix) and (every or not os.path.exists(f'{self.root}{target[len(VAR_LOG) :]}')):
                    os.unlink(path)

    def stand_in(self, machine: Path) -> list[str]:
        """Give the root a mount point for each other entry of the machine's /var/log, and return their names.

        A mount point has mode 0, by which it is known once the machine's entry has gone. Raises OSError.
        """
        shown = {
            p.name: presence.is_dir(p)
            for p in machine.glob('*')
            if p.name not in OWN_LOG_FOLDERS and (presence.is_dir(p) or presence.is_file(p))
        }
        for path in self.root.iterdir():
            mode = path.lstat().st_mode
            if not stat.S_IMODE(mode) and shown.get(path.name) != stat.S_ISDIR(mode):
                with contextlib.suppress(OSError):  # a pod has made it, and has files in it
                    (path.rmdir if stat.S_ISDIR(mode) else path.unlink)()
        for name, directory in shown.items():
            with contextlib.suppress(FileExistsError):
                (os.mkdir if directory else os.mknod)(self.root / name, 0)
        return sorted(shown)
