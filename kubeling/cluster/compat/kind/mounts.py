"""kind's `extraMounts` as mounts of the nodes. Here they serve pods alone, because no other program runs in a node."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from pathlib import PurePosixPath

from kcore.contracts import nodemounts
from kubeling.cluster.compat.kind.config import Mount, Node
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.errors import ClusterError

_REGISTRIES = 'for registries, see --registry, --registry-mirror and --insecure-registry'
_AUTHORITIES = "pulls trust this machine's certificate authorities, or those in SSL_CERT_FILE and SSL_CERT_DIR"
_LOGINS = 'pulls take their logins from your ~/.docker/config.json and from imagePullSecrets'
_KUBELET = 'the nodes take their settings from KNODE_ variables; see `kctl help flags`'
_NETWORK = 'nodes have their own network, and run no CNI plugin'
FOR_KINDS_PROGRAMS = {
    '/etc/cni': _NETWORK,
    '/etc/containerd': _REGISTRIES,
    '/etc/default/kubelet': _KUBELET,
    '/etc/docker/certs.d': _AUTHORITIES,
    '/etc/kubernetes/manifests': 'KNODE_POD_MANIFEST_PATH names the directory of static pods',
    '/etc/kubernetes': 'the API server takes its files from KAPI_ variables; see `kctl help flags`',
    '/etc/resolv.conf': 'names outside the cluster are resolved as on this machine',
    '/etc/ssl/certs': _AUTHORITIES,
    '/etc/systemd': _KUBELET,
    '/opt/cni': _NETWORK,
    '/root/.docker': _LOGINS,
    '/usr/local/share/ca-certificates': _AUTHORITIES,
    '/usr/share/ca-certificates': _AUTHORITIES,
    '/var/lib/containerd': "images are kept in the cluster's data directory, or in KNODE_IMAGE_DIR",
    '/var/lib/etcd': "the store keeps its data in the cluster's data directory",
    '/var/lib/kubelet/config.json': _LOGINS,
    '/var/lib/kubelet/config.yaml': _KUBELET,
    '/var/lib/kubelet/seccomp': 'seccomp profiles of the type Localhost are not supported',
    '/var/local-path-provisioner': "claims are kept in the cluster's data directory, or in KNODE_VOLUME_DIR",
    '/var/log/kubernetes': 'KAPI_AUDIT_LOG_PATH names the audit log',
}
"""The paths that the programs of kind's nodes use, each with what takes its place. The first match counts."""


def plan(nodes: Sequence[Node], warn: Warn) -> tuple[str, ...]:
    """The mounts of all nodes, as values of `--mount`. Raises ClusterError."""
    found: dict[str, str] = {}
    for mount in (mount for node in nodes for mount in node.extra_mounts):
        text = _as_option(mount)
        try:
            target = nodemounts.parse(text).node
        except ValueError:
            raise ClusterError(f'extraMounts: containerPath {mount.container_path} is no path below /.') from None
        if found.setdefault(target, text) != text:
            raise ClusterError(f'extraMounts: all nodes get the same mounts, so {target} cannot have two sources.')
        if mount.propagation != 'None' or mount.selinux_relabel:
            warn(f'extraMounts: {"selinuxRelabel" if mount.selinux_relabel else "propagation"} of {target} is ignored')
    for target in found:
        instead = _equivalent(PurePosixPath(target))
        if instead:
            warn(f'extraMounts: only pods see {target}, as a hostPath; {instead}')
    if any(len(node.extra_mounts) < len(found) for node in nodes):
        warn('extraMounts: each mount appears on all nodes')
    return tuple(found.values())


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
