"""The entries `kind-NAME` in the user's kubeconfig. Those of another cluster, such as kind's own, are never changed."""

import os
import sys
from functools import partial
from pathlib import Path

from kclient.kubefile import SECTIONS
from kcore import presence
from kcore.env import Env
from kcore.ip import join_address
from kcore.meta.objects import Obj, get_path
from kubeling.cluster.access import merging
from kubeling.cluster.access.user_kubeconfig import of_cluster
from kubeling.cluster.compat.kind import clusters
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import KIND_API_PORT, Layout
from kubeling.files import git_warning

MARK = 'kubeling.dev/kind'
"""The extension of a cluster's entry that names its data directory."""


def context(data: Path) -> str:
    return f'kind-{data.name}'


def internal_url(layout: Layout) -> str:
    """The address of the API for pods: kind's own where the first node has a network, and else the Service."""
    if layout.settings.is_kind and layout.settings.is_private:
        return f'https://{layout.node_name(1)}:{KIND_API_PORT}'
    return f'https://{join_address(layout.kubernetes_service_ip, 443)}'


def document(layout: Layout, env: Env, *, internal: bool = False) -> Obj:
    """The cluster's kubeconfig, with the credentials inline. internal: it is for pods. Raises ClusterError."""
    own = of_cluster(layout, env)
    if internal:
        own['clusters'][0]['cluster']['server'] = internal_url(layout)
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
    return [Path(given).resolve()] if given else merging.named_files() or [merging.usual_file()]


def target(given: str) -> Path:
    """The file that kind would write: the given one, else the first of $KUBECONFIG that exists, else its last."""
    files = _files(given)
    return next((path for path in files if presence.is_file(path)), files[-1])


def check(path: Path, data: Path, env: Env) -> None:
    """Raise ClusterError if the file is unusable, or if another cluster has the name in it."""
    _require_free(path, data, env, merging.read(path, env))
    folder = next(folder for folder in path.parents if os.path.exists(folder))
    if path != Path(os.devnull) and not (presence.is_dir(folder) and os.access(folder, os.W_OK)):
        raise ClusterError(f'{path} cannot be written in {folder}; name another file with --kubeconfig.')


def _require_free(path: Path, data: Path, env: Env, found: Obj) -> None:
    name = context(data)
    # Scripts prepare a context that leads to no cluster. Replacing that loses nothing.
    behind_context = get_path(merging.entry(found, 'contexts', name), 'context.cluster') or name
    if merging.entry(found, 'users', name) or any(
        merging.entry(found, 'clusters', one) for one in (name, behind_context)
    ):
        owner = _owner(found, name)
        if owner is None or (owner != data and clusters.exists(owner, env)):
            raise ClusterError(
                f'{path} has entries named {name} of another cluster; choose another --name or --kubeconfig, or '
                'remove them with `kubectl config delete-cluster`, `delete-context` and `delete-user`.'
            )


def merge(path: Path, layout: Layout, env: Env, *, internal: bool = False) -> None:
    """Add the cluster to a file, and make it the current context. Raises ClusterError, OSError."""
    entries = document(layout, env, internal=internal)
    merging.add(path, entries, context(layout.data), partial(_require_free, path, layout.data, env), env)
    for warning in git_warning(path, "an administrator's key"):
        print(warning, file=sys.stderr)


def remove(given: str, data: Path, env: Env) -> None:
    """Take the cluster out of the kubeconfigs that have it. Raises ClusterError, OSError."""
    name = context(data)

    def merged(found: Obj) -> merging.Entries:
        if _owner(found, name) != data:
            return {}
        return {section: [one for one in found.get(section) or () if one.get('name') == name] for section in SECTIONS}

    merging.remove(_files(given), merged, env)


def _owner(found: Obj, name: str) -> Path | None:
    """The data directory that the cluster's entry names; None if there is no entry of ours."""
    match merging.entry(found, 'clusters', name):
        case {'cluster': {'extensions': list(extensions)}}:
            for extension in extensions:
                match extension:
                    case {'name': mark, 'extension': {'data': str(data)}} if mark == MARK:
                        return Path(data)
    return None
