"""`nfs`: a directory of an NFS server, inline or behind a claim.

As in the kubelet, `fsGroup` does not apply, and the server's name is resolved by the machine and not by cluster DNS.
Source: pkg/volume/nfs.
"""

import hashlib
from functools import partial

from kcore.ip import ip_address, unmapped
from kcore.meta.objects import Obj
from knode.images.registry.hosts import addresses_of
from knode.localvolumes import mounting, nfs_mounts
from knode.localvolumes.nfs_mounts import NfsExport
from knode.network.netns.node import NodeNamespace
from knode.node.errors import VolumeError
from knode.node.localhost import is_machine_local
from knode.pods.volumes.filesystems import WHO_CAN, FileSystem, as_root, can_mount
from knode.pods.volumes.types import host_path
from knode.pods.volumes.types.volume import Volume


async def nfs(volume: Volume, persistent: Obj | None = None) -> None:
    source = volume.source if persistent is None else persistent['spec']['nfs']
    name = f'{source["server"]}:{source["path"]}'
    if volume.host.root is not None:  # a simulated machine reaches every server
        await host_path.mount(volume, {'path': f'/.exports/{hashlib.sha256(name.encode()).hexdigest()}'})
        return
    if not volume.is_used:  # a kubelet does not mount it
        return
    addresses = await _addresses_of(source['server'])
    if persistent is None and volume.state.confined and any(map(is_machine_local, addresses)):
        raise VolumeError(
            f"the NFS server {source['server']} is the machine's localhost, which a namespace with a Pod Security "
            'level may not reach. Use a claim of a PersistentVolume'
        )
    _check_node(volume, name)
    options = [] if persistent is None else [*(persistent['spec'].get('mountOptions') or ())]
    if volume.source.get('readOnly'):  # a kubelet reads the claim's field, and ignores that of the PersistentVolume
        options.append('ro')
    volume.host.env.disk.mkdir(volume.path)
    failures = []
    for address in addresses:
        export = NfsExport(address, source['path'], tuple(options), await _network_of(volume, address))
        try:
            await _mount(volume, export)
        except VolumeError as e:
            failures.append(f'{address}: {e}' if len(addresses) > 1 else str(e))
        else:
            return
    raise VolumeError('; '.join(failures))


async def _mount(volume: Volume, export: NfsExport) -> None:
    """Raises VolumeError."""
    fds = () if export.network is None else (export.network,)
    # A pod whose mount fails must not get a sandbox, and only the sandbox can keep the mount.
    await as_root(partial(nfs_mounts.try_mount, export, str(volume.path)), fds)
    volume.file_systems[volume.path] = FileSystem(partial(nfs_mounts.mount, export, str(volume.path)), fds)


def _check_node(volume: Volume, name: str) -> None:
    if not can_mount(volume.state):
        raise VolumeError(f'{name} is an NFS export, which {WHO_CAN}. Mount it yourself, and use a hostPath')
    if not mounting.find('mount.nfs'):
        raise VolumeError("mount.nfs is not installed on the node's machine. Install nfs-common or nfs-utils")
    if volume.state.sandbox:
        raise VolumeError(f'{name} cannot be mounted in a pod that has started without it')


async def _addresses_of(server: str) -> list[str]:
    """The server's IP addresses. `mount.nfs` gets no name, because a second lookup could give other addresses."""
    try:
        found = await addresses_of(server.strip('[]'))
    except OSError as e:
        raise VolumeError(f'failed to resolve the NFS server {server}: {e.strerror}') from e
    except UnicodeError as e:
        raise VolumeError(f'the NFS server {server} is neither an address nor a host name') from e
    return list(dict.fromkeys(str(unmapped(ip_address(address))) for address in found))


async def _network_of(volume: Volume, address: str) -> int | None:
    """The network namespace of a private node if the server is a pod or a Service; else None."""
    node = volume.host.node_network
    return await node.open() if isinstance(node, NodeNamespace) and node.covers(address) else None
