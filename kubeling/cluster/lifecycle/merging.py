"""Put a cluster's context into the user's own kubeconfig, and take it out again.

The entries refer to the cluster's certificate files, so they stay valid when those are renewed or rotated.
Source: client-go tools/clientcmd/config.go (ModifyConfig, which file is written, `<file>.lock`).
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
from collections.abc import Collection, Iterator
from pathlib import Path

from kclient.kubefile import SECTIONS
from kcore import goyaml
from kcore.env import Env
from kcore.meta.objects import Obj, get_path
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.credentials import ALIAS
from kubeling.cluster.plan import ADMIN
from kubeling.cluster.settings.layout import Layout

CA_FILE = 'ca.crt'
_SHORT = re.compile(rf'{ALIAS}(-\d+)?')


def _own_files() -> list[Path]:
    """The files of $KUBECONFIG, then ~/.kube/config."""
    named = [Path(p) for p in os.environ.get('KUBECONFIG', '').split(os.pathsep) if p]
    return [path.resolve() for path in (*named, Path.home() / '.kube' / 'config')]


def merge(layout: Layout, env: Env) -> str:
    """Add the cluster and make it the current context. Returns a sentence. Raises ClusterError."""
    path = _own_files()[0]
    if path == layout.kubeconfig:
        return f'{path} is the kubeconfig of this cluster already.'
    with changing(path, env) as document:
        known = _authority(document, layout)
        # The entry of a cluster whose data directory is gone may be replaced.
        if known not in (None, layout.pki / CA_FILE) and env.disk.exists(path.parent / str(known)):
            raise ClusterError(f'{path} has another cluster {layout.context}; choose a name with `up --name`.')
        for section, own in entries(layout, env).items():
            document[section] = without(document.get(section), own) + own
        document['current-context'] = layout.context
    return f'{path}: the current context is {layout.context}.'


def remove(layout: Layout, env: Env) -> None:
    """Take the cluster out of the user's kubeconfigs that have it. Raises ClusterError."""
    for path in _own_files():
        try:
            merged = _authority(read(path, env), layout) == layout.pki / CA_FILE
        except ClusterError:  # an unusable file is no reason to keep the cluster
            continue
        if merged:
            with changing(path, env) as document:
                _take_out(document, layout)


def _take_out(document: Obj, layout: Layout) -> None:
    """Remove the entries that lead to the cluster's files. Its own kubeconfig is not needed, since it may be lost."""

    def named(section: str, field: str, values: Collection[object]) -> list[Obj]:
        ours = (entry for entry in document.get(section) or () if str(entry.get('name')).startswith(layout.context))
        return [entry for entry in ours if get_path(entry, field) in values]

    clusters = named('clusters', 'cluster.certificate-authority', [str(layout.pki / CA_FILE)])
    contexts = named('contexts', 'context.cluster', [entry['name'] for entry in clusters])
    key = f'{layout.pki / ADMIN.name}.key'
    users = [entry for entry in document.get('users') or () if get_path(entry, 'user.client-key') == key]
    for section, own in (('clusters', clusters), ('contexts', contexts), ('users', users)):
        document[section] = [entry for entry in document.get(section) or () if entry not in own]
    if document.get('current-context') in [entry['name'] for entry in contexts]:
        document['current-context'] = ''


def of_cluster(layout: Layout, env: Env) -> Obj:
    """The cluster's own kubeconfig. Raises ClusterError if it lacks a part."""
    document = read(layout.kubeconfig, env)
    for section in SECTIONS:
        found = document.get(section)
        if not found or not all('name' in entry and isinstance(entry.get(section[:-1]), dict) for entry in found):
            raise ClusterError(f'{layout.kubeconfig} is missing or damaged; a start of the cluster writes it again.')
    return document


def entries(layout: Layout, env: Env) -> dict[str, list[Obj]]:
    """The cluster's entries by section, without the short names that all clusters share."""
    document = of_cluster(layout, env)
    for entry in document['clusters']:
        entry['cluster'].pop('certificate-authority-data', None)
        entry['cluster']['certificate-authority'] = str(layout.pki / CA_FILE)
    for entry in document['users']:
        files = layout.pki / ADMIN.name
        entry['user'] = {'client-certificate': f'{files}.crt', 'client-key': f'{files}.key'}
    return {section: [e for e in document[section] if not _SHORT.fullmatch(e['name'])] for section in SECTIONS}


def without(present: list[Obj] | None, others: list[Obj]) -> list[Obj]:
    """The entries of a section whose names none of the others has."""
    names = {e['name'] for e in others}
    return [e for e in present or () if e.get('name') not in names]


def _authority(document: Obj, layout: Layout) -> Path | None:
    """The CA file of the entry that has this cluster's name; `.` if it names no file. None: there is no such entry."""
    entry = next((e for e in document.get('clusters') or () if e.get('name') == layout.context), None)
    return None if entry is None else Path((entry.get('cluster') or {}).get('certificate-authority') or '.')


def read(path: Path, env: Env) -> Obj:
    """A missing file is an empty kubeconfig. Raises ClusterError."""
    if os.path.exists(path) and not path.is_file() and path != Path(os.devnull):
        raise ClusterError(f'{path} is not a regular file.')
    try:
        text = env.disk.read(path) if env.disk.exists(path) else b''
        document, *more = [one for one in goyaml.load_all(text) if one is not None] or [{}]
    except OSError as e:
        raise ClusterError(f'{path} cannot be read as a kubeconfig: {e.strerror}.') from e
    except goyaml.ERRORS as e:
        raise ClusterError(f'{goyaml.complaint(e, path)}.') from e
    if not isinstance(document, dict) or more or not all(_is_section(document.get(name)) for name in SECTIONS):
        raise ClusterError(f'{path} is not a kubeconfig.')
    return document or {'apiVersion': 'v1', 'kind': 'Config'}


def _is_section(value: object) -> bool:
    return value is None or (isinstance(value, list) and all(isinstance(entry, dict) for entry in value))


@contextlib.contextmanager
def changing(path: Path, env: Env) -> Iterator[Obj]:
    """The file's content, which is written back after the block. Raises ClusterError."""
    if path == Path(os.devnull):
        yield read(path, env)
        return
    env.disk.mkdir(path.parent)
    lock = path.with_name(f'{path.name}.lock')
    with contextlib.ExitStack() as held:
        folder = os.open(path.parent, os.O_RDONLY | os.O_CLOEXEC)
        held.callback(os.close, folder)
        with contextlib.suppress(OSError):  # NFS locks no directory; the lock file still protects
            fcntl.flock(folder, fcntl.LOCK_EX)  # our own commands wait for each other
        try:
            os.close(os.open(lock, os.O_CREAT | os.O_EXCL, 0o600))
        except FileExistsError:
            raise ClusterError(f'{path} is being changed by another program; if not, delete {lock}.') from None
        held.callback(env.disk.remove, lock)
        document = read(path, env)
        yield document
        env.disk.replace(path, goyaml.dump(document, sort_keys=False).encode())
