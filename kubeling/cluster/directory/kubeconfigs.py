"""Decides which file `kctl` reads as a project's kubeconfig.

Invariant: a `.kubeling/kubeconfig` runs no program, since a checkout can overwrite it. While the project's cluster lies
elsewhere, the file is read only if the user names it, and leads only to clusters that this user has started.
"""

import os
import shlex
from pathlib import Path

from kclient.errors import ConfigError
from kclient.kubefile import KubeFiles
from kclient.servers import servers_of
from kcore.env import Env
from kubeling.cluster.directory import projects, started
from kubeling.cluster.errors import ClusterError

FILE = projects.FOLDER / 'kubeconfig'
CA_FILE = Path('pki/ca.crt')


def of_project(env: Env) -> Path | None:
    """The kubeconfig of the nearest cluster in or above the working directory. Raises ClusterError, ConfigError.

    The search goes on beyond the project, so that a submodule's commands do not reach the user's other clusters.
    """
    near = projects.nearest(env)
    try:
        parents = Path.cwd().parents
    except FileNotFoundError:
        raise ClusterError('the working directory is gone, so its cluster is unknown; leave it first') from None
    for folder in (near, *(parent / projects.FOLDER for parent in parents)):
        own = projects.own_data(folder, env)
        file = (own or folder) / FILE.name
        if not os.path.exists(file):
            continue
        if own:
            return file
        if not started.is_foreign(folder, env):
            return checked(file, env)
        if folder == near:
            projects.refuse_moved(folder, env)
            raise ClusterError(
                f'you have not started the cluster of {file} in this place, and that file could run programs as you. '
                'Name the file to use with --kubeconfig or KUBECONFIG, or run `kctl cluster up`'
            )
    return None


def checked(named: Path, env: Env) -> Path:
    """The file to read for a kubeconfig that the user has named. Raises ClusterError, ConfigError."""
    if named.parts[-2:] != FILE.parts:
        return named
    own = projects.own_data(named.parent, env)
    if not os.path.exists(named):  # as after `git clean`
        return own / FILE.name if own else named
    files = KubeFiles([named], env)
    if any(user.body.get('exec') is not None for user in files.all('users')):
        raise _refusal(named, 'runs a program', own)
    if own and _leads_elsewhere(files, own, env):
        raise _refusal(named, 'names a server that you have not started', own)
    return named


def _refusal(file: Path, fault: str, own: Path | None) -> ClusterError:
    other = f'`export KUBECONFIG={shlex.quote(str(own / FILE.name))}`' if own else 'a copy in another place'
    return ClusterError(
        f'{file} {fault}, and a checkout may have written it. `kctl cluster up` writes it anew; or use {other}'
    )


def _servers(files: KubeFiles) -> set[str]:
    return {server for cluster in files.all('clusters') for server in servers_of(files, cluster)}


def _servers_with_certificate(files: KubeFiles, own: Path) -> set[str]:
    """The servers that must show a certificate of this cluster. As machines come and go, the two files may differ."""
    verified: set[str] = set()
    others: set[str] = set()
    for cluster in files.all('clusters'):
        trust = {key: value for key, value in cluster.body.items() if key not in {'server', 'extensions'}}
        group = verified if trust == {'certificate-authority': str(own / CA_FILE)} else others
        group.update(servers_of(files, cluster))
    return {server for server in verified - others if server.startswith('https://')}


def _leads_elsewhere(files: KubeFiles, own: Path, env: Env) -> bool:
    """Whether a kubeconfig has a proxy or a foreign server. `--merge-kubeconfig` and `kind` add the user's own."""
    if any(cluster.body.get('proxy-url') for cluster in files.all('clusters')):
        return True
    unknown = _servers(files) - _servers_with_certificate(files, own)
    for data in (own, *started.directories(env)):
        try:
            unknown -= _servers(KubeFiles([data / FILE.name], env))
        except ConfigError:  # a cluster without a usable kubeconfig vouches for no server
            continue
        if not unknown:
            break
    return bool(unknown)
