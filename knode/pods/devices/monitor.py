"""Stays connected to the plugins of DRA drivers, to learn whether they run and how healthy their devices are.

Source: pkg/kubelet/cm/dra/plugin/dra_plugin_manager.go, pkg/kubelet/cm/dra/healthinfo.go;
k8s.io/kubelet pkg/apis/dra-health/v1alpha1/api.proto.
Differs: a starting agent gives the plugins time to register before it deletes their ResourceSlices, and keeps
hand-written ones.

Irreversible: a plugin's slices are deleted after 30 s without a connection, by a selector that the server applies. The
plugin publishes them again.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, NamedTuple, NoReturn

import structlog

from kclient.api import Client
from kclient.errors import ClientError, NotFound
from kcore.backoff import Backoff
from kcore.meta.devices import RESOURCESLICES
from kcore.meta.objects import controller_of, spec_of
from kcore.tasks import start
from knode.node.errors import NodeError
from knode.pods.csi import protocol
from knode.pods.csi.errors import CsiError
from knode.pods.csi.plugins import CALL_TIMEOUT_S, Driver, Plugins
from knode.pods.csi.protocol import all_of, number_of, text_of
from knode.pods.devices.naming import DECLARED_LABEL, id_of
from knode.pods.prepared_claims import UNKNOWN, Health

if TYPE_CHECKING:
    from kcore.network.grpc.client import Channel

log = structlog.get_logger('knode.devices')

WATCH_HEALTH = b'/v1alpha1.DRAResourceHealth/NodeWatchResources'
STATES = {1: 'Healthy', 2: 'Unhealthy'}
WIPE_AFTER_S = 30.0
"""How long the ResourceSlices of a driver outlive its plugin, so that an update of the driver keeps them."""
RETRY_S = 5.0
REPORT_VALID_S = 30
"""How long a device's health counts if its plugin names no timeout."""
MESSAGE_BYTES_MAX = 1_024
"""The API's limit for the message of a device's health. A longer one is cut."""
NOT_DECLARED = f'!{DECLARED_LABEL[0]}'


class Report(NamedTuple):
    """A device's health as its plugin last sent it."""

    health: Health
    expires: float
    """When the health becomes unknown, in monotonic seconds."""


class PluginMonitor:
    """Follows the health of the plugins' devices, and deletes the ResourceSlices of a driver without a plugin."""

    def __init__(self, node: str, client: Client, plugins: Plugins, on_health: Callable[[], None]) -> None:
        """on_health: called when the health of some device has changed."""
        self._of_node = f'spec.nodeName={node}'
        self._client = client
        self._clock = client.env.clock
        self._plugins = plugins
        self._on_health = on_health
        self._reports: dict[Driver, dict[str, Report]] = {}
        """The reports of each plugin, by the ids of its devices."""
        self._publishers: set[str] = set()
        """The names of the drivers that may have ResourceSlices of this node."""
        self._had_plugins = plugins.root.used.is_set()
        """Whether an earlier agent may have had plugins, which can have gone since."""

    def health(self, device: str) -> Health:
        """The health of the device with this id."""
        return next((one[device].health for one in reversed(self._reports.values()) if device in one), UNKNOWN)

    async def run(self) -> NoReturn:
        plugins = self._plugins
        followers: dict[Driver, asyncio.Task[NoReturn]] = {}
        wipers: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            if self._had_plugins:
                start(group, 'find slices', self._find_publishers())
            while True:
                plugins.changed.clear()
                drivers = plugins.device_drivers()
                for gone in [driver for driver in followers if driver not in drivers]:
                    followers.pop(gone).cancel()
                for driver in (driver for driver in drivers if driver not in followers):
                    followers[driver] = start(group, f'follow plugin {driver.name}', self._follow(driver))
                    self._publishers.add(driver.name)
                running = {driver.name for driver in plugins.connected}
                self._publishers |= running
                missing = self._publishers - running
                for name in sorted(wipers.keys() - missing):
                    wipers.pop(name).cancel()
                for name in sorted(missing - wipers.keys()):
                    wipers[name] = start(group, f'wipe slices of {name}', self._wipe(name))
                await plugins.changed.wait()
        raise AssertionError('it runs until it is cancelled')

    async def _find_publishers(self) -> None:
        """Note the drivers whose plugins have published ResourceSlices of this node before this agent started.

        A plugin makes the Node the owner of its slices. Those without an owner are a user's, and stay.
        """
        for pause_s in self._pauses():
            try:
                found = await self._client.list(
                    RESOURCESLICES, field_selector=self._of_node, label_selector=NOT_DECLARED
                )
            except NotFound:  # this release of Kubernetes has no devices
                return
            except ClientError as e:
                log.warning('slices not listed', err=str(e))
                await asyncio.sleep(pause_s)
            else:
                self._publishers.update(spec_of(part)['driver'] for part in found.items if controller_of(part))
                self._plugins.changed.set()
                return

    async def _wipe(self, name: str) -> None:
        """Delete a driver's ResourceSlices after a while. Else the scheduler would go on allocating their devices."""
        await asyncio.sleep(WIPE_AFTER_S)
        selector = f'{self._of_node},spec.driver={name}'
        for pause_s in self._pauses():
            try:
                with contextlib.suppress(NotFound):  # this release of Kubernetes has no devices
                    await self._client.delete_collection(
                        RESOURCESLICES, field_selector=selector, label_selector=NOT_DECLARED
                    )
                break
            except ClientError as e:
                log.warning('slices not deleted', driver=name, err=str(e))
                await asyncio.sleep(pause_s)
        log.info('slices of a missing plugin deleted', driver=name)
        self._publishers.discard(name)
        self._plugins.changed.set()

    def _pauses(self) -> Iterator[float]:
        backoff = Backoff(1.0, 300.0, self._client.env.rng)
        while True:
            yield backoff.next()

    async def _follow(self, driver: Driver) -> NoReturn:
        """Keep a connection to a plugin. Its sockets do not show whether it runs, because a crash leaves them."""
        plugins = self._plugins
        while True:
            try:
                async with protocol.connect(plugins.root, driver.endpoint, CALL_TIMEOUT_S) as channel:
                    plugins.connected.add(driver)
                    plugins.changed.set()
                    while not channel.failure:
                        if self._client.release.gates.is_enabled('ResourceHealthStatus'):
                            await self._watch_health(driver, channel)
                        await asyncio.sleep(RETRY_S)
            except NodeError as e:
                log.debug('plugin not reached', driver=driver.name, err=str(e))
            finally:
                plugins.connected.discard(driver)
                plugins.changed.set()
            await asyncio.sleep(RETRY_S)

    async def _watch_health(self, driver: Driver, channel: Channel) -> None:
        """Read a plugin's reports until their stream ends. A plugin without this service ends it at once."""
        from kcore.network.grpc.status import GrpcError  # noqa: PLC0415 — most nodes have no plugin

        try:
            async with channel.call(WATCH_HEALTH, b'', (), unary=True) as stream:
                while True:
                    reports = self._reports.get(driver, {})
                    left_s = min((one.expires - self._clock.monotonic() for one in reports.values()), default=None)
                    message = b''
                    with contextlib.suppress(TimeoutError):
                        message = await asyncio.wait_for(stream.read(protocol.REPLY_BYTES_MAX), left_s)
                    now = self._clock.monotonic()
                    valid = {device: one for device, one in reports.items() if one.expires > now}
                    self._keep(driver, valid | dict(reports_in(message, driver.name, now)))
        except (GrpcError, CsiError, OSError) as e:
            log.debug('health stream ended', driver=driver.name, err=str(e))
        finally:
            self._keep(driver, {})

    def _keep(self, driver: Driver, reports: dict[str, Report]) -> None:
        devices = {*self._reports.get(driver, ()), *reports}
        before = {device: self.health(device) for device in devices}
        self._reports[driver] = reports
        if not reports:
            del self._reports[driver]
        if any(self.health(device) != health for device, health in before.items()):
            self._on_health()


def reports_in(message: bytes, driver: str, now: float) -> Iterator[tuple[str, Report]]:
    """Decode a NodeWatchResourcesResponse into reports, each with its device's id. Raises CsiError."""
    for entry in all_of(message, 1):
        device = b''.join(all_of(entry, 1))
        health = Health(STATES.get(number_of(entry, 2), UNKNOWN.state), _cut(text_of(entry, 5)))
        valid_s = number_of(entry, 4) or REPORT_VALID_S
        yield id_of(driver, text_of(device, 1), text_of(device, 2)), Report(health, now + valid_s)


def _cut(message: str) -> str:
    data = message.encode()
    return message if len(data) <= MESSAGE_BYTES_MAX else data[: MESSAGE_BYTES_MAX - 3].decode(errors='ignore') + '...'
