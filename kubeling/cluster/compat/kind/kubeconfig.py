"""The entries `kind-NAME` in the user's kubeconfig. Those of another cluster, such as kind's own, are never changed."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from kclient.kubefile import SECTIONS
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.cluster.compat.kind import clusters
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import merging
from kubeling.cluster.settings.layout import Layout
from kubeling.files import git_warning

MARK = 'kubeling.dev/kind'
"""The extension of a cluster's entry that names its data directory."""


def context(data: Path) -> str:
    return f'kind-{data.name}'


def document(layout: Layout, env: Env) -> Obj:
    """The cluster's kubeconfig, with the credentials inline. Raises ClusterError."""
    own = merging.of_cluster(layout, env)
    name = context(layout.data)
    mark = {'name': MARK, 'extension': {'data': str(layout.data)}}
    return {
        'apiVersion': 'v1',
        'kind': 'Config',
        'clusters': [{'name': name, 'cluster': own['clusters'][0]['cluster'] | {'extensions': [mark]}}],
        'contexts': [{'name': name, 'context': {'cluster': name, 'user': name}}],
        'users': [{'name': name, 'user': own['users'][0]['user']}],
        'current-context': name,
    }


def _files(given: str) -> list[Path]:
    named = [given] if given else filter(None, os.environ.get('KUBECONFIG', '').split(os.pathsep))
    return [path.resolve() for path in [*map(Path, named)] or [Path.home() / '.kube' / 'config']]


def target(given: str) -> Path:
    """The file that kind would write: the given one, else the first of $KUBECONFIG that exists, else its last."""
    files = _files(given)
    return next((path for path in files if path.is_file()), files[-1])


def check(path: Path, data: Path, env: Env) -> None:
    """Raise ClusterError if the file is unusable, or if another cluster has the name in it."""
    found = merging.read(path, env)
    name = context(data)
    if any(_entry(found, section, name) for section in SECTIONS):
        owner = _owner(found, name)
        if owner is None or (owner != data and clusters.exists(owner, env)):
            raise ClusterError(
                f'{path} has entries named {name} of another cluster; choose another --name or --kubeconfig, or '
                'remove them with `kubectl config delete-cluster`, `delete-context` and `delete-user`.'
            )


def merge(path: Path, layout: Layout, env: Env) -> None:
    """Add the cluster to a file, and make it the current context. Raises ClusterError, OSError."""
    own = document(layout, env)
    name = context(layout.data)
    with merging.changing(path, env) as found:
        check(path, layout.data, env)
        namespace = (_entry(found, 'contexts', name).get('context') or {}).get('namespace')
        if namespace:
            own['contexts'][0]['context']['namespace'] = namespace
        for section in SECTIONS:
            found[section] = merging.without(found.get(section), own[section]) + own[section]
        found['current-context'] = name
    for warning in git_warning(path, "an administrator's key"):
        print(warning, file=sys.stderr)


def remove(given: str, data: Path, env: Env) -> None:
    """Take the cluster out of the kubeconfigs that have it. Raises ClusterError, OSError."""
    name = context(data)
    for path in _files(given):
        try:
            is_merged = _owner(merging.read(path, env), name) == data
        except ClusterError:  # an unusable file has no entry that a client would find
            continue
        if is_merged:
            with merging.changing(path, env) as found:
                for section in SECTIONS:
                    found[section] = merging.without(found.get(section), [{'name': name}])
                if found.get('current-context') == name:
                    found['current-context'] = ''


def _entry(found: Obj, section: str, name: str) -> Obj:
    return next((entry for entry in found.get(section) or () if entry.get('name') == name), {})


def _owner(found: Obj, name: str) -> Path | None:
    """The data directory that the cluster's entry names; None if there is no entry of ours."""
    match _entry(found, 'clusters', name):
        case {'cluster': {'extensions': list(extensions)}}:
            for extension in extensions:
                match extension:
                    case {'name': mark, 'extension': {'data': str(data)}} if mark == MARK:
                        return Path(data)
    return None
