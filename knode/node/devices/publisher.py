"""Keeps the ResourceSlices of declared devices in the API, for an agent's node or for all nodes of a simulator.

Irreversible: slices are deleted by the agent's settings, by name and without a precondition. They are published again
if that was wrong.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NoReturn

import structlog

from kclient.api import Client
from kclient.errors import AlreadyExists, ClientError, Conflict, NotFound
from kclient.informer import Informer, strip_managed_fields
from kclient.queue import WorkQueue
from kcore.meta.devices import RESOURCESLICES
from kcore.meta.objects import Obj, name_of, spec_of
from kcore.tasks import start_essential
from knode.node.devices import slices
from knode.node.devices.declared import Group, devices_of

log = structlog.get_logger('knode.devices')

WORKERS = 4


def _by_node(part: Obj) -> Iterable[str]:
    return (spec_of(part).get('nodeName', ''),)


class SlicePublisher:
    """Writes the ResourceSlices of declared devices whenever the API's differ from them."""

    def __init__(
        self,
        client: Client,
        groups: Sequence[Group],
        nodes: Informer,
        *,
        label: tuple[str, str],
        field_selector: str = '',
        warn: Callable[[str], object] = lambda _: None,
    ) -> None:
        """label: marks the slices of this publisher. warn: tells the node's users of a problem."""
        self._client = client
        self._groups = groups
        self._nodes = nodes
        self._warn = warn
        self._labels: Mapping[str, str] = dict([label])
        self._slices = Informer(
            client,
            RESOURCESLICES,
            label_selector='='.join(label),
            field_selector=field_selector,
            indexers={'node': _by_node},
            transform=strip_managed_fields,
        )
        self._queue: WorkQueue[str] = WorkQueue(client.env, base_s=0.2, cap_s=60.0)
        self._moved = asyncio.Event()
        """Set when the cluster has moved to another Kubernetes release."""
        client.release.on_change(self._on_release)
        nodes.on_change(self._on_node)
        self._slices.on_change(lambda old, new: self._queue.add(*_by_node(new or old or {})))

    def _on_release(self) -> None:
        self._moved.set()
        for node in self._nodes.store.list():
            self._on_node(None, node)

    def _on_node(self, old: Obj | None, new: Obj | None) -> None:
        if old is None and new is not None:
            self._queue.add(name_of(new))

    async def run(self) -> NoReturn:
        await self._nodes.synced()
        while not self._client.release.gates.is_enabled('DynamicResourceAllocation'):
            self._served()
            self._moved.clear()
            await self._moved.wait()
        async with asyncio.TaskGroup() as group:
            start_essential(group, 'watch slices', self._slices.run())
            await self._slices.synced()
            for n in range(WORKERS):
                start_essential(group, f'slice worker {n}', self._work())
        raise AssertionError('workers never end')

    def _served(self) -> list[Group]:
        """The device groups that the cluster's Kubernetes release can describe. The other groups get a warning."""
        gates = self._client.release.gates
        served = []
        for group in self._groups:
            closed = [gate for gate in group.gates if not gates.is_enabled(gate)]
            if closed:
                self._complain(f'The devices "{group.name}" need the feature gate {closed[0]}, which is off')
            else:
                served.append(group)
        return served

    def _complain(self, text: str) -> None:
        log.warning('devices are not published', why=text)
        self._warn(text)

    async def _work(self) -> NoReturn:
        while True:
            name = await self._queue.get()
            try:
                node = self._nodes.store.get(name)
                if node is not None:  # the slices of a deleted Node are garbage
                    await self._publish(node)
                self._queue.forget(name)
            except ClientError as e:
                if not isinstance(e, AlreadyExists | Conflict | NotFound):  # else only the cache is behind
                    self._complain(f'The ResourceSlices of {name} were not written: {e}')
                self._queue.add_rate_limited(name, shared=False)
            finally:
                self._queue.done(name)

    async def _publish(self, node: Obj) -> None:
        present = {name_of(part): part for part in self._slices.store.by_index('node', name_of(node))}
        devices = devices_of(self._served(), name_of(node))
        for desired in slices.wanted(node, devices, self._labels, list(present.values())):
            part = present.pop(name_of(desired), None)
            if part is None:
                await self._client.create(RESOURCESLICES, desired)
            elif not slices.is_current(part, desired):
                desired['metadata']['resourceVersion'] = part['metadata']['resourceVersion']
                await self._client.update(RESOURCESLICES, desired)
        for name in present:
            with contextlib.suppress(NotFound):
                await self._client.delete(RESOURCESLICES, name)
