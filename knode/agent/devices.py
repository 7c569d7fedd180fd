"""The agent's tasks for declared devices: it publishes them and follows their health."""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Iterator
from typing import NoReturn

from kclient.api import Client
from kclient.informer import Informer
from kcore import routine
from kcore.meta.objects import annotations_of
from knode.node.config import NodeConfig
from knode.node.devices.declared import Device, devices_of, load_device_groups
from knode.node.devices.publisher import SlicePublisher
from knode.pods.devices.claims import Claims
from knode.pods.devices.naming import DECLARED_LABEL, id_of
from knode.pods.workers import Workers

UNHEALTHY = 'kubeling.dev/unhealthy-devices'
"""The annotation in which users name the devices of a node that are to count as broken, with commas."""
CHECK_S = 10.0


class DeclaredDevices:
    """Publishes the devices that the node's settings declare, and follows their health."""

    def __init__(
        self,
        config: NodeConfig,
        client: Client,
        *,
        node: Informer,
        claims: Claims,
        workers: Workers,
        warn: Callable[[str, str], None],
        has_files: bool,
    ) -> None:
        """Load the devices. has_files: false for a simulated machine, where every path exists. Raises BadSetting."""
        groups = load_device_groups(config.devices, client.env)
        claims.declared = {id_of(one.driver, one.pool, one.name): one for one in devices_of(groups, config.name)}
        self._name = config.name
        self._node = node
        self._claims = claims
        self._workers = workers
        self._has_files = has_files and any(device.files for device in claims.declared.values())
        self._publisher = SlicePublisher(
            client,
            groups,
            node,
            label=DECLARED_LABEL,
            field_selector=f'spec.nodeName={config.name}',
            warn=lambda text: warn('DevicesNotPublished', text),
        )
        self._changed = asyncio.Event()
        node.on_change(lambda _old, _new: self._changed.set())

    def tasks(self) -> dict[str, Callable[[], Awaitable[object]]]:
        return {'device slices': self._publisher.run, 'device health': self._follow_health}

    async def _follow_health(self) -> NoReturn:
        while True:
            self._changed.clear()
            marked = annotations_of(self._node.store.get(self._name) or {}).get(UNHEALTHY, '')
            names = {name.strip() for name in marked.split(',')}
            declared = self._claims.declared.items()
            faults = {which: fault for which, device in declared for fault in self._faults(device, names)}
            if faults != self._claims.faults:
                self._claims.faults = faults
                self._workers.wake_those_with_claims()
            with contextlib.suppress(TimeoutError):
                async with routine.timeout(CHECK_S) if self._has_files else contextlib.nullcontext():
                    await self._changed.wait()

    def _faults(self, device: Device, marked: set[str]) -> Iterator[str]:
        if not marked.isdisjoint((device.name, device.whole)):
            yield f'the annotation {UNHEALTHY} of the node names it'
        if self._has_files:
            yield from (f'{file.machine} does not exist' for file in device.files if not os.path.exists(file.machine))
