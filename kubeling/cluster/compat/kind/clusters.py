"""Finds, lists and deletes the clusters of `kctl kind`. kind knows a cluster by its name alone.

So each has a data directory of that name below the user's own.
"""

import contextlib
import os
import re
import shutil
import stat
from pathlib import Path

from kcore import presence
from kcore.contracts.registry import NAMES_FOLDER
from kcore.env import Env
from kcore.folders import user_folder
from kubeling.cluster.container import record
from kubeling.cluster.directory import hints, removal, supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.down import down
from kubeling.cluster.settings.layout import Layout

NAME = re.compile(r'[a-z0-9]([-.a-z0-9]{0,47}[a-z0-9])?')
"""The pattern of a cluster's name. With `-control-plane`, a name must fit into the label of a node."""


def _home() -> Path:
    return (user_folder('XDG_DATA_HOME', '.local/share') / 'kind').resolve()


def registry_names() -> Path:
    """The folder in which the nodes of all clusters look up registries, and each other."""
    return _home() / NAMES_FOLDER


def introduce(layout: Layout, env: Env) -> None:
    """Let the pods of the other clusters resolve this one's first node, at which they reach its API."""
    env.disk.mkdir(registry_names())
    env.disk.replace(registry_names() / layout.node_name(1), layout.node_address(1).encode())


def data_of(name: str) -> Path:
    """The data directory of a cluster, which need not exist. Raises ClusterError."""
    if not NAME.fullmatch(name):
        raise ClusterError(
            f'{name!r} is not a valid cluster name: it may have 49 small letters, digits, dots and hyphens, and must '
            'begin and end with a letter or digit.'
        )
    return _home() / name


def exists(data: Path, env: Env) -> bool:
    return env.disk.exists(data / removal.LAYOUT_FILE)


def names(env: Env) -> list[str]:
    return sorted(name for name in env.disk.listdir(_home()) if NAME.fullmatch(name) and exists(_home() / name, env))


def find(name: str, env: Env) -> Layout:
    """The cluster of a name. Raises ClusterError."""
    layout = Layout.load(data_of(name), env)
    if layout is None:
        raise ClusterError(f'no nodes found for cluster "{name}"')
    return layout


def why_stopped(layout: Layout, env: Env) -> str:
    """A sentence that says how to start a cluster again, as after a reboot; empty if it runs."""
    container = record.load(layout.data, env)
    if container.is_running() if container else supervisors.of(layout, env):
        return ''
    return f'cluster "{layout.data.name}" is stopped; `{hints.cluster(layout, "up")}` starts it'


def delete(data: Path, env: Env) -> None:
    """Stop a cluster and delete its data, if there is one. Raises ClusterError."""
    env.disk.remove(registry_names() / f'{data.name}-control-plane')
    record.discard(data, env)
    down(Layout.load_or_default(data, env), env, lambda _: None)
    if env.disk.exists(data):
        removal.remove(data, env)


def export_logs(layout: Layout, folder: Path) -> None:
    """Copy the logs of the components, and for each node those of its agent and its pods. Raises OSError."""
    sources = {folder / 'components': layout.data / 'logs'}
    for n in range(1, layout.settings.nodes + 1):
        sources[folder / layout.node_name(n) / 'pods'] = layout.data / f'node-{n}' / 'log' / 'pods'
    for target, source in sources.items():
        target.mkdir(parents=True, exist_ok=True)
        for parent, _, files, parent_fd in os.fwalk(source) if presence.is_dir(source) else ():
            below = target / os.path.relpath(parent, source)
            below.mkdir(exist_ok=True)
            for file in files:
                _copy(file, parent_fd, below / file)
    for n in range(1, layout.settings.nodes + 1):
        for log in list((folder / 'components').glob(f'node-{n}.log*')):
            log.replace(folder / layout.node_name(n) / log.name.replace(f'node-{n}', 'kubelet'))


def _copy(name: str, folder_fd: int, target: Path) -> None:
    """Copy a regular file. A pod that mounts /var/log may have put a link or a pipe there."""
    with contextlib.suppress(FileNotFoundError):  # rotated meanwhile
        if stat.S_ISREG(os.stat(name, dir_fd=folder_fd, follow_symlinks=False).st_mode):
            flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
            draft = target.with_name('.kubeling-draft')  # the target may be of an earlier export
            try:
                with os.fdopen(os.open(name, flags, dir_fd=folder_fd), 'rb') as source, draft.open('wb') as copy:
                    shutil.copyfileobj(source, copy)
                draft.replace(target)
            finally:
                draft.unlink(missing_ok=True)
