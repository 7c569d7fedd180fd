"""Put a cluster's context into the user's own kubeconfig, and take it out again.

The entries refer to the cluster's certificate files, so they stay valid when those are renewed or rotated.
"""

import os
import re
import shlex
from collections.abc import Collection, Iterator
from functools import partial
from pathlib import Path

from kclient.kubefile import SECTIONS
from kcore.env import Env
from kcore.meta.objects import Obj, get_path
from kubeling.cluster.access import merging
from kubeling.cluster.directory import projects
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.credentials import CONTEXT_ALIAS
from kubeling.cluster.plan import ADMIN
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.signposts import CA_FILE, name_files

_SHORT = re.compile(rf'{CONTEXT_ALIAS}(-\d+)?')


def _own_files() -> list[Path]:
    """The files of $KUBECONFIG, then ~/.kube/config."""
    return [*merging.named_files(), merging.usual_file()]


def merge(layout: Layout, env: Env) -> str:
    """Add the cluster and make it the current context. Returns a sentence. Raises ClusterError."""
    path = _own_files()[0]
    if projects.data_of(path.parent, env) / path.name == layout.kubeconfig:
        return f'{path} is the kubeconfig of this cluster already.'

    def check(document: Obj) -> None:
        known = _authority(document, layout)
        # The entry of a cluster whose data directory is gone may be replaced.
        if known not in (None, layout.pki / CA_FILE) and env.disk.exists(path.parent / str(known)):
            raise ClusterError(f'{path} has another cluster {layout.context}; choose a name with `up --name`.')

    merging.add(path, entries(layout, env), layout.context, check, env)
    return f'{path}: the current context is {layout.context}.'


def stale_entries(layout: Layout, env: Env) -> Iterator[str]:
    """Yield a warning for each of the user's kubeconfigs that reaches this cluster's URL with files that are gone.

    That is what moving a merged cluster leaves. One that was deleted by hand leaves the same, so the user decides.
    """
    for path in dict.fromkeys(_own_files()):
        try:
            document = merging.read(path, env)
        except ClusterError:  # an unusable file has no entry that a client would find
            continue
        if _merged(layout, document):
            return
        for entry in document.get('clusters') or ():
            file = _merged_authority(entry)
            if file and get_path(entry, 'cluster.server') in layout.api_urls() and not os.path.exists(file):
                yield (
                    f'{path}: {entry["name"]} refers to {file}, which is gone. If this cluster was moved from there, '
                    f'run `kctl cluster kubeconfig --merge --data-dir {shlex.quote(str(layout.data))}`.'
                )
                break


def remove(layout: Layout, env: Env) -> None:
    """Take the cluster out of the user's kubeconfigs that have it. Raises ClusterError."""
    merging.remove(_own_files(), partial(_merged, layout), env)


def authorities(env: Env) -> Iterator[Path]:
    """Yield the CA files that the user's kubeconfigs name for merged clusters."""
    for path in _own_files():
        try:
            document = merging.read(path, env)
        except ClusterError:  # an unusable file has no entry that a client would find
            continue
        yield from filter(None, map(_merged_authority, document.get('clusters') or ()))


def _merged_authority(entry: Obj) -> Path | None:
    """The CA file of a kubeconfig's cluster, if `merge` may have written the entry."""
    file = Path(str(get_path(entry, 'cluster.certificate-authority')))
    return file if str(entry.get('name')).startswith(f'{CONTEXT_ALIAS}-') and file.match(f'pki/{CA_FILE}') else None


def _merged(layout: Layout, document: Obj) -> merging.Entries:
    """The entries of a user's kubeconfig that refer to this cluster's files.

    The cluster's own kubeconfig is not needed, since it may be lost.
    """
    if _authority(document, layout) != layout.pki / CA_FILE:
        return {}

    def named(section: str, field: str, values: Collection[object]) -> list[Obj]:
        ours = (entry for entry in document.get(section) or () if str(entry.get('name')).startswith(layout.context))
        return [entry for entry in ours if get_path(entry, field) in values]

    clusters = named('clusters', 'cluster.certificate-authority', [str(layout.pki / CA_FILE)])
    contexts = named('contexts', 'context.cluster', [entry['name'] for entry in clusters])
    key = f'{layout.pki / ADMIN.name}.key'
    users = [entry for entry in document.get('users') or () if get_path(entry, 'user.client-key') == key]
    return {'clusters': clusters, 'contexts': contexts, 'users': users}


def of_cluster(layout: Layout, env: Env) -> Obj:
    """The cluster's own kubeconfig. Raises ClusterError if it lacks a part."""
    document = merging.read(layout.kubeconfig, env)
    for section in SECTIONS:
        found = document.get(section)
        if not found or not all('name' in entry and isinstance(entry.get(section[:-1]), dict) for entry in found):
            raise ClusterError(f'{layout.kubeconfig} is missing or damaged; a start of the cluster writes it again.')
    return document


def entries(layout: Layout, env: Env) -> dict[str, list[Obj]]:
    """The cluster's entries by section, without the short names that all clusters share."""
    document = of_cluster(layout, env)
    name_files(document, layout)
    return {section: [e for e in document[section] if not _SHORT.fullmatch(e['name'])] for section in SECTIONS}


def _authority(document: Obj, layout: Layout) -> Path | None:
    """The CA file of the entry that has this cluster's name; `.` if it names no file. None: there is no such entry."""
    entry = merging.entry(document, 'clusters', layout.context)
    return Path(get_path(entry, 'cluster.certificate-authority') or '.') if entry else None
