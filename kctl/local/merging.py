"""Put a cluster's context into the user's own kubeconfig, and take it out again.

The entries refer to the cluster's certificate files, so they stay valid when those are renewed or rotated.
Source: client-go tools/clientcmd/config.go (ModifyConfig, which file is written, `<file>.lock`).
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from kclient.kubefile import SECTIONS
from kcore import goyaml
from kcore.env import Env
from kcore.meta.objects import Obj
from kctl.local.components import ADMIN
from kctl.local.credentials import ALIAS
from kctl.local.layout import ClusterError, Layout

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
    with _changing(path, env) as document:
        known = _authority(document, layout)
        # The entry of a cluster whose data directory is gone may be replaced.
        if known not in (None, layout.pki / CA_FILE) and env.disk.exists(path.parent / str(known)):
            raise ClusterError(f'{path} has another cluster {layout.context}; choose a name with `up --name`.')
        for section, own in entries(layout, env).items():
            document[section] = _without(document.get(section), own) + own
        document['current-context'] = layout.context
    return f'{path}: the current context is {layout.context}.'


def remove(layout: Layout, env: Env) -> None:
    """Take the cluster out of the user's kubeconfigs that have it. Raises ClusterError."""
    for path in _own_files() if env.disk.exists(layout.kubeconfig) else ():
        try:
            merged = _authority(_read(path, env), layout) == layout.pki / CA_FILE
        except ClusterError:  # an unusable file is no reason to keep the cluster
            continue
        if merged:
            with _changing(path, env) as document:
                for section, own in entries(layout, env).items():
                    document[section] = _without(document.get(section), own)
                if document.get('current-context') == layout.context:
                    document['current-context'] = ''


def entries(layout: Layout, env: Env) -> dict[str, list[Obj]]:
    """The cluster's entries by section, without the short names that all clusters share."""
    document = _read(layout.kubeconfig, env)
    for entry in document['clusters']:
        entry['cluster'].pop('certificate-authority-data', None)
        entry['cluster']['certificate-authority'] = str(layout.pki / CA_FILE)
    for entry in document['users']:
        files = layout.pki / ADMIN.name
        entry['user'] = {'client-certificate': f'{files}.crt', 'client-key': f'{files}.key'}
    return {section: [e for e in document[section] if not _SHORT.fullmatch(e['name'])] for section in SECTIONS}


def _without(present: list[Obj] | None, others: list[Obj]) -> list[Obj]:
    names = {e['name'] for e in others}
    return [e for e in present or () if e.get('name') not in names]


def _authority(document: Obj, layout: Layout) -> Path | None:
    """The CA file of the entry that has this cluster's name; `.` if it names no file. None: there is no such entry."""
    entry = next((e for e in document.get('clusters') or () if e.get('name') == layout.context), None)
    return None if entry is None else Path((entry.get('cluster') or {}).get('certificate-authority') or '.')


def _read(path: Path, env: Env) -> Obj:
    """A missing file is an empty kubeconfig. Raises ClusterError."""
    try:
        document = goyaml.load(env.disk.read(path) if env.disk.exists(path) else b'')
    except OSError as e:
        raise ClusterError(f'{path} cannot be read as a kubeconfig: {e.strerror}.') from e
    except goyaml.ERRORS as e:
        raise ClusterError(f'{goyaml.complaint(e, path)}.') from e
    if not isinstance(document, dict | None):
        raise ClusterError(f'{path} is not a kubeconfig.')
    return document or {'apiVersion': 'v1', 'kind': 'Config'}


@contextlib.contextmanager
def _changing(path: Path, env: Env) -> Iterator[Obj]:
    """The file's content, which is written back after the block. Raises ClusterError."""
    env.disk.mkdir(path.parent)
    lock = path.with_name(f'{path.name}.lock')
    try:
        os.close(os.open(lock, os.O_CREAT | os.O_EXCL, 0o600))
    except FileExistsError:
        raise ClusterError(f'{path} is being changed by another program; if not, delete {lock}.') from None
    try:
        document = _read(path, env)
        yield document
        env.disk.replace(path, goyaml.dump(document, sort_keys=False).encode())
    finally:
        env.disk.remove(lock)
