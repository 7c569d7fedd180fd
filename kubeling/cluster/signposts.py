"""Writes and removes what a project has of a cluster whose data lie elsewhere.

Invariant: the folder has no key and no link, since archivers and Helm follow links. Its kubeconfig only names files.
The cluster needs nothing in it, and each start writes it anew.
"""

import os
from collections.abc import Callable
from pathlib import Path

from kcore import gitignore, goyaml, presence
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.cluster.directory import projects
from kubeling.cluster.pki.credentials import namespaces_in, set_namespaces
from kubeling.cluster.plan import ADMIN
from kubeling.cluster.settings.layout import Layout

CA_FILE = 'ca.crt'


def name_files(document: Obj, layout: Layout) -> None:
    """Make a cluster's kubeconfig name the files of its certificates and key. So it outlives their renewal."""
    for entry in document['clusters']:
        entry['cluster'].pop('certificate-authority-data', None)
        entry['cluster']['certificate-authority'] = str(layout.pki / CA_FILE)
    for entry in document['users']:
        files = layout.pki / ADMIN.name
        entry['user'] = {'client-certificate': f'{files}.crt', 'client-key': f'{files}.key'}


def write(layout: Layout, env: Env, say: Callable[[str], None]) -> None:
    """Write the signpost of a cluster that has its kubeconfig, if a project that still exists stands for it."""
    folder = projects.folder_of(layout.data, env)
    if folder is None or not os.path.isdir(folder.parent):
        return
    try:
        fault = _obstacle(folder) or _fill(folder, layout, env)
    except OSError as e:
        fault = f'cannot be written ({e.strerror})'
    if fault:
        say(f"! {folder} {fault}. The cluster's kubeconfig and data are in {layout.data}.")


def _obstacle(folder: Path) -> str:
    if not os.path.lexists(folder):
        return ''
    if not presence.is_dir(folder, follow_symlinks=False):
        return 'is no folder'
    return '' if folder.stat().st_uid == os.geteuid() else 'belongs to another user'


def _fill(folder: Path, layout: Layout, env: Env) -> str:
    """Write the files. Returns a remark on any others, which the user may expect the cluster to read."""
    document = goyaml.load(env.disk.read(layout.kubeconfig))
    name_files(document, layout)
    kubeconfig = folder / layout.kubeconfig.name
    if presence.is_file(kubeconfig):
        set_namespaces(document, namespaces_in(kubeconfig, env))
    env.disk.mkdir(folder, 0o755)  # other users must see that it is no data directory
    gitignore.write(env.disk, folder)
    env.disk.replace(folder / projects.POINTER_FILE, os.fsencode(layout.data) + b'\n', 0o644, sync=False)
    env.disk.replace(kubeconfig, goyaml.dump(document, sort_keys=False).encode(), sync=False)
    others = [name for name in env.disk.listdir(folder) if name not in projects.SIGNPOST_FILES and name[0] != '.']
    return f'has files that are not read, such as {others[0]!r}' if others else ''


def remove(folder: Path, env: Env, say: Callable[[str], None]) -> None:
    """Remove the signpost of a deleted cluster. A folder that has other files is left as it is."""
    try:
        if not _obstacle(folder) and projects.is_signpost(folder, env):
            for name in (*projects.SIGNPOST_FILES, gitignore.FILE):
                env.disk.remove(folder / name)
            folder.rmdir()
    except OSError as e:
        say(f'! {folder} stays: {e.strerror}.')
