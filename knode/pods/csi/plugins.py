"""The plugin watcher: registers the drivers whose sockets lie in `plugins_registry`, and lists those of CSI in the API.

Source: pkg/kubelet/pluginmanager, pkg/volume/csi/csi_plugin.go, pkg/volume/csi/nodeinfomanager.
"""

import asyncio
import contextlib
import json
import os
import stat
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

import structlog

from kclient.api import Client
from kclient.errors import ClientError, Forbidden, Invalid, NotFound
from kcore.backoff import Backoff
from kcore.meta.gvk import CSIDRIVERS, CSINODES, NODES
from kcore.meta.objects import Obj, annotations_of, get_path, labels_of, uid_of
from kcore.tasks import start_detached, stop
from knode.node.errors import NodeError, VolumeError
from knode.node.linux.inotify import DirectoryWatch
from knode.pods.csi import protocol
from knode.pods.csi.protocol import NODE, REGISTRATION, NodeInfo
from knode.runtime.node_root import KUBELET_DIR, NodeRoot

log = structlog.get_logger('knode.csi')

REGISTRY = f'{KUBELET_DIR}/plugins_registry'
NODE_IDS = 'csi.volume.kubernetes.io/nodeid'
CALL_TIMEOUT_S = 10.0
PATIENCE_S = 0.5
"""How long a scan waits for the registrations that it has begun. They go on afterwards."""
RETRY_BASE_S = 0.1
RETRY_CAP_S = 30.0
POLL_S = 1.0
"""The interval between scans where the kernel gives no inotify instance."""
DEVICE_SERVICES = ('v1.DRAPlugin', 'v1beta1.DRAPlugin')
COUNT_MAX = (1 << 31) - 1
Socket = tuple[str, int, int]
"""The name, inode and time of a socket, by which a new one of the same name is noticed."""


@dataclass(frozen=True, slots=True)
class Driver:
    """A registered CSI or DRA driver of this node."""

    name: str
    endpoint: str
    capabilities: frozenset[int] = frozenset()
    device_service: str = ''
    """The gRPC service of a DRA driver; empty for a CSI driver."""


class Plugins:
    """Registers the CSI and DRA drivers of the node, and keeps its CSINode current."""

    def __init__(self, node: str, client: Client, root: NodeRoot) -> None:
        self._node = node
        self._client = client
        self.root = root
        self._sockets: dict[Socket, Driver | None] = {}
        """The driver behind each socket that has answered, oldest first; None for a refused plugin."""
        self._attempts: dict[Socket, asyncio.Task[bool]] = {}
        """The registrations that a scan has begun, until a scan has seen their outcome."""
        self._listing = asyncio.Lock()
        """Held while the CSINode and the Node's annotation are changed."""
        self._counted: dict[str, float] = {}
        """When each driver last told how many volumes the node can have, in monotonic seconds."""
        self._scanned = asyncio.Event()
        self.connected: set[Driver] = set()
        """The DRA drivers whose plugins are known to run. `PluginMonitor` keeps it."""
        self.changed = asyncio.Event()
        """Set when the registered or the connected drivers may have changed."""
        self._listed = False
        """Whether the API is known to list no driver that has gone."""

    async def driver(self, name: str, *, of_devices: bool = False) -> Driver:
        """A registered driver; the newest if it has several sockets, but a connected one first. Raises VolumeError."""
        if self.root.used.is_set():  # a new agent first meets the plugins that are running
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._scanned.wait(), CALL_TIMEOUT_S)
        named = (one for one in reversed(self._sockets.values()) if one is not None and one.name == name)
        found = [one for one in named if bool(one.device_service) == of_devices]
        if not found:
            raise VolumeError(f'driver name {name} not found in the list of registered CSI drivers')
        return next((one for one in found if one in self.connected), found[0])

    def device_drivers(self) -> list[Driver]:
        """The registered DRA drivers, oldest first."""
        return [driver for driver in self._sockets.values() if driver and driver.device_service]

    async def run(self) -> NoReturn:
        """Follow the directory of sockets, once a pod has used the node's root."""
        await self.root.used.wait()
        directory = self.root.outside(REGISTRY)
        backoff = Backoff(RETRY_BASE_S, RETRY_CAP_S, self._client.env.rng)
        if not self._client.env.disk.exists(directory):
            await self.root.make_directory(REGISTRY)
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(lambda: stop(*self._attempts.values()))
            try:
                changed = stack.enter_context(DirectoryWatch(directory)).changed
                idle_s = RETRY_CAP_S
            except OSError:
                changed = asyncio.Event()
                idle_s = POLL_S
            while True:
                changed.clear()
                pause_s = idle_s if await self._sync(_sockets_in(directory)) else min(idle_s, backoff.next())
                pause_s = min(pause_s, await self._recount())
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(changed.wait(), pause_s)
                    backoff.reset()

    async def _sync(self, sockets: list[Socket]) -> bool:
        """Register the new sockets, and drop the drivers of those that have gone. False if something is left to do."""
        for gone in {*self._sockets, *self._attempts}.difference(sockets):
            log.info('plugin has gone', socket=gone[0])
            if gone in self._attempts:
                await stop(self._attempts.pop(gone))
            self._sockets.pop(gone, None)
            self._listed = False
            self.changed.set()
        complete = await self._meet_new(sockets)
        self._scanned.set()
        if not self._listed:
            await self._list(lambda entry: self._is_registered(entry['name']))
            self._listed = True
        return complete

    def _is_registered(self, csi_driver: str) -> bool:
        return any(one and one.name == csi_driver and not one.device_service for one in self._sockets.values())

    async def _meet_new(self, sockets: list[Socket]) -> bool:
        """Register the new sockets side by side, so that a silent plugin delays no other. False unless all are done."""
        new = [socket for socket in sockets if socket not in self._sockets and socket not in self._attempts]
        for socket in new:
            self._attempts[socket] = start_detached(f'register {socket[0]}', self._attempt(socket))
        if new:
            # The first scan waits for all, or the running plugins of an earlier agent would leave the CSINode.
            patience_s = PATIENCE_S if self._scanned.is_set() else None
            await asyncio.wait([self._attempts[socket] for socket in new], timeout=patience_s)
        ended = [socket for socket, attempt in self._attempts.items() if attempt.done()]
        outcomes = [self._attempts.pop(socket).result() for socket in ended]
        return all(outcomes) and not self._attempts

    async def _attempt(self, socket: Socket) -> bool:
        try:
            await self._meet(socket)
        except (NodeError, ClientError) as e:
            log.warning('plugin not registered', socket=socket[0], err=str(e))
            return False
        return True

    async def _recount(self) -> float:
        """Follow `nodeAllocatableUpdatePeriodSeconds` of the drivers. Returns the seconds until the next is due."""
        wanted = self._client.release.gates.is_enabled('MutableCSINodeAllocatableCount')
        pause_s = RETRY_CAP_S
        for name, driver in {
            d.name: d for d in self._sockets.values() if d and wanted and not d.device_service
        }.items():
            try:
                period_s = get_path(await self._client.get(CSIDRIVERS, name), 'spec.nodeAllocatableUpdatePeriodSeconds')
                now = self._client.env.clock.monotonic()
                if period_s and now >= self._counted[name] + period_s:
                    await self.update_limit(driver)
            except NotFound:
                continue
            except (NodeError, ClientError) as e:
                log.warning('volume limit not updated', driver=name, err=str(e))
                continue
            pause_s = min(pause_s, self._counted[name] + period_s - now) if period_s else pause_s
        return pause_s

    async def update_limit(self, driver: Driver) -> None:
        """Ask a driver how many volumes the node can have, and update the CSINode. Raises NodeError, kclient errors."""
        self._counted[driver.name] = self._client.env.clock.monotonic()
        node = protocol.node_info(await self._call(driver.endpoint, f'{NODE}NodeGetInfo'))
        await self._list(lambda _: True, entry_of(driver.name, node))

    async def _meet(self, socket: Socket) -> None:
        """Register a plugin, and tell it the outcome. node-driver-registrar exits if it is refused."""
        path = f'{REGISTRY}/{socket[0]}'
        driver = None
        refusal = ''
        info = protocol.plugin_info(await self._call(path, f'{REGISTRATION}GetInfo'))
        try:
            driver = await self._register(info, info.endpoint or path)
        except (VolumeError, Invalid, Forbidden) as e:
            refusal = f'RegisterPlugin error -- plugin registration failed with err: {e}'
            log.warning('plugin refused', socket=socket[0], err=str(e))
        self._sockets[socket] = driver
        self._sockets = dict(sorted(self._sockets.items(), key=lambda item: _age_order(item[0])))
        self.changed.set()
        status = protocol.encode((1, int(not refusal)), (2, refusal))
        try:
            await self._call(path, f'{REGISTRATION}NotifyRegistrationStatus', status)
        except NodeError:
            if driver is not None:  # it would wait for ever, so the next scan registers it again
                del self._sockets[socket]
                self.changed.set()
            raise

    async def _register(self, info: protocol.PluginInfo, endpoint: str) -> Driver:
        if info.kind == 'DRAPlugin':
            service = next((one for one in DEVICE_SERVICES if one in info.versions), '')
            if service:
                log.info('plugin registered', driver=info.name, endpoint=endpoint)
                return Driver(info.name, endpoint, device_service=service)
            raise VolumeError(f'none of the services {list(info.versions)} of DRA driver {info.name} is supported')
        if info.kind != 'CSIPlugin':
            raise VolumeError(f'no handler registered for plugin type: {info.kind}')
        if not any(version.removeprefix('v').startswith('1.') for version in info.versions):
            raise VolumeError(f'none of the versions {list(info.versions)} of CSI driver {info.name} is supported')
        node = protocol.node_info(await self._call(endpoint, f'{NODE}NodeGetInfo'))
        capabilities = protocol.capabilities(await self._call(endpoint, f'{NODE}NodeGetCapabilities'))
        await self._label(node.topology)
        entry = entry_of(info.name, node)
        await self._list(lambda other: other['name'] != info.name or _essence(other) == _essence(entry))
        await self._list(lambda _: True, entry)  # in a second step, because an entry is immutable
        self._counted[info.name] = self._client.env.clock.monotonic()
        log.info('plugin registered', driver=info.name, endpoint=endpoint)
        return Driver(info.name, endpoint, capabilities)

    async def _call(self, endpoint: str, method: str, request: bytes = b'') -> bytes:
        return await protocol.call(self.root, endpoint, method, request, CALL_TIMEOUT_S)

    async def _label(self, topology: Mapping[str, str]) -> None:
        labels = labels_of(await self._client.get(NODES, self._node))
        for key, value in topology.items():
            if labels.get(key, value) != value:
                raise VolumeError(
                    f'detected topology value collision: driver reported "{key}":"{value}" '
                    f'but existing label is "{key}":"{labels[key]}"'
                )
        if topology.keys() - labels.keys():
            await self._client.patch(NODES, self._node, {'metadata': {'labels': topology}})

    async def _list(self, keep: Callable[[Obj], bool], entry: Obj | None = None) -> None:
        """Reduce the drivers of the CSINode to those that `keep` accepts, and put `entry` among them."""
        async with self._listing:
            await self._write_list(keep, entry)

    async def _write_list(self, keep: Callable[[Obj], bool], entry: Obj | None) -> None:
        node = await self._client.get(NODES, self._node)
        try:
            known = await self._client.get(CSINODES, self._node)
        except NotFound:
            owner = {'apiVersion': 'v1', 'kind': 'Node', 'name': self._node, 'uid': uid_of(node)}
            known = {'metadata': {'name': self._node, 'ownerReferences': [owner]}}
        before = get_path(known, 'spec.drivers') or []
        by_name = {other['name']: other for other in filter(keep, before)}
        if entry is not None and _essence(by_name.get(entry['name'], {})) != _essence(entry):
            by_name[entry['name']] = entry
        drivers = list(by_name.values())
        if drivers != before:
            write = self._client.update if 'spec' in known else self._client.create
            await write(CSINODES, {**known, 'spec': {'drivers': drivers}})
        ids = json.dumps({d['name']: d['nodeID'] for d in drivers}, separators=(',', ':'), sort_keys=True)
        if annotations_of(node).get(NODE_IDS, '{}') != ids:
            await self._client.patch(
                NODES, self._node, {'metadata': {'annotations': {NODE_IDS: ids if drivers else None}}}
            )


def entry_of(name: str, node: NodeInfo) -> Obj:
    """A driver's entry in the CSINode."""
    limit = {'allocatable': {'count': min(node.volumes_max, COUNT_MAX)}} if node.volumes_max else {}
    return {'name': name, 'nodeID': node.node_id, 'topologyKeys': sorted(node.topology), **limit}


def _essence(entry: Obj) -> Obj:
    return {field: value for field, value in entry.items() if value}


def _sockets_in(directory: Path) -> list[Socket]:
    """The sockets of a directory, oldest first. As in the kubelet, names that begin with a dot do not count."""
    found = []
    for name in os.listdir(directory):
        with contextlib.suppress(FileNotFoundError):
            file = (directory / name).lstat()
            if stat.S_ISSOCK(file.st_mode) and not name.startswith('.'):
                found.append((name, file.st_ino, file.st_mtime_ns))
    return sorted(found, key=_age_order)


def _age_order(socket: Socket) -> int:
    return socket[2]
