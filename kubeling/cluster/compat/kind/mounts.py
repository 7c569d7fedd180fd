"""kind's `extraMounts` as mounts of the nodes. Pods see them, and components get the files that patches name."""

import os
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path, PurePosixPath

from kcore.contracts import nodemounts
from kubeling.cluster.compat.kind.config import Mount, Node
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.errors import ClusterError

_REGISTRIES = 'for registries, see --registry, --registry-mirror and --insecure-registry'
AUTHORITIES = "pulls trust this machine's certificate authorities, or those in SSL_CERT_FILE and SSL_CERT_DIR"
_LOGINS = 'pulls take their credentials from imagePullSecrets, and with --user-logins from your ~/.docker/config.json'
_KUBELET = 'the nodes take their settings from a patch of KubeletConfiguration'
_NETWORK = 'nodes have their own network, and run no CNI plugin'
FOR_KINDS_PROGRAMS = {
    '/etc/cni': _NETWORK,
    '/etc/containerd': _REGISTRIES,
    '/etc/default/kubelet': _KUBELET,
    '/etc/docker/certs.d': AUTHORITIES,
    '/etc/kubernetes/manifests': 'staticPodPath of KubeletConfiguration names the directory of static pods',
    '/etc/kubernetes': 'no flag that Kubeling applies names it',
    '/etc/resolv.conf': 'names outside the cluster are resolved as on this machine',
    '/etc/ssl/certs': AUTHORITIES,
    '/etc/systemd': _KUBELET,
    '/opt/cni': _NETWORK,
    '/root/.docker': _LOGINS,
    '/usr/local/share/ca-certificates': AUTHORITIES,
    '/usr/share/ca-certificates': AUTHORITIES,
    '/var/lib/containerd': "images are kept in the cluster's data directory, or in KNODE_IMAGE_DIR",
    '/var/lib/etcd': "the store keeps its data in the cluster's data directory",
    '/var/lib/kubelet/config.json': _LOGINS,
    '/var/lib/kubelet/config.yaml': _KUBELET,
    '/var/lib/kubelet/seccomp': 'seccomp profiles of the type Localhost are not supported',
    '/var/local-path-provisioner': "claims are kept in the cluster's data directory, or in KNODE_VOLUME_DIR",
    '/var/log/kubernetes': 'audit-log-path in apiServer.extraArgs names the audit log',
}
"""The paths that the programs of kind's nodes use, each with what takes its place. The first match counts."""


class Mounts:
    """The mounts of each node, and which of them a component reads."""

    def __init__(self, nodes: Sequence[Node], warn: Warn) -> None:
        """Raises ClusterError."""
        self._options = [_options_of(node, warn) for node in nodes]
        self._sources = [{path: nodemounts.parse(text).machine for path, text in one.items()} for one in self._options]
        self._used: set[PurePosixPath] = set()

    def as_options(self) -> list[list[str]]:
        """For each node, its mounts as values of `--mount`."""
        return [list(one.values()) for one in self._options]

    def use(self, index: int, path: str) -> str | None:
        """The path of this machine that a node has at a path, for a component; None if no mount leads there."""
        self._used.add(PurePosixPath(path))
        return through(self._sources[index], path)

    def files_at(self, path: str) -> list[Path]:
        """The existing files of this machine that any node has at a path, for a component."""
        mounted = dict.fromkeys(through(sources, path) for sources in self._sources)
        found = [Path(file) for file in mounted if file and os.path.isfile(file)]
        if found:
            self._used.add(PurePosixPath(path))
        return found

    def in_subfolders(self, folder: str, name: str) -> dict[str, Path]:
        """The files `folder/*/name` of the nodes, by the names of their directories."""
        subfolders: set[str] = set()
        for sources in self._sources:
            whole = through(sources, folder)
            if whole:
                subfolders.update(file.parent.name for file in Path(whole).glob(f'*/{name}'))
            for target in map(PurePosixPath, sources):
                if target.is_relative_to(folder):
                    subfolders.update(target.relative_to(folder).parts[:1])
        return {one: file for one in sorted(subfolders) for file in self.files_at(f'{folder}/{one}/{name}')}

    def warn_of_unused(self, warn: Warn) -> None:
        """Name the mounts that are meant for a program of kind's nodes, and that no component reads."""
        for target in (target for sources in self._sources for target in sources):
            instead = _equivalent(PurePosixPath(target))
            if instead and not any(path.is_relative_to(target) for path in self._used):
                warn(f'extraMounts: only pods see {target}, as a hostPath; {instead}')


def through(sources: Mapping[str, str], path: str) -> str | None:
    """Where a path leads by the innermost mount around it. sources: the mounts' sources by their targets."""
    inside = PurePosixPath(os.path.normpath(path))
    target = max(filter(inside.is_relative_to, sources), key=len, default=None)
    return None if target is None else str(sources[target] / inside.relative_to(target))


def _options_of(node: Node, warn: Warn) -> dict[str, str]:
    """A node's mounts as values of `--mount`, by their targets. Raises ClusterError."""
    found: dict[str, str] = {}
    for mount in node.extra_mounts:
        text = _as_option(mount)
        try:
            target = nodemounts.parse(text).node
        except ValueError:
            raise ClusterError(f'extraMounts: containerPath {mount.container_path} is no path below /.') from None
        if found.setdefault(target, text) != text:
            raise ClusterError(f'extraMounts: {target} of one node cannot have two sources.')
        if mount.propagation != 'None':
            warn(f'extraMounts: propagation of {target} is ignored')
        if mount.selinux_relabel:
            warn(f'extraMounts: selinuxRelabel of {target} is ignored')
    return found


def _as_option(mount: Mount) -> str:
    """The mount in the form of `--mount`. As in kind, a relative source begins at the working directory."""
    if '\0' in mount.host_path + mount.container_path:
        raise ClusterError('extraMounts: a path must have no NUL character.')
    source = os.path.abspath(os.path.expanduser(mount.host_path))
    text = f'{source}:{mount.container_path}{":ro" if mount.read_only else ""}'
    if {',', ':'} & {*source, *mount.container_path}:
        raise ClusterError(f'extraMounts: a path must have no comma and no colon: {text!r}.')
    return text


def _equivalent(target: PurePosixPath) -> str:
    return next((instead for path, instead in FOR_KINDS_PROGRAMS.items() if target.is_relative_to(path)), '')


def missing_sources(mounts: Iterable[str]) -> list[str]:
    """The sources that do not exist. They become empty directories, as with Docker."""
    sources = dict.fromkeys(nodemounts.parse(text).machine for text in mounts)
    return [source for source in sources if not os.path.lexists(source)]
