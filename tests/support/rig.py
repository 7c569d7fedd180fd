"""One node's pod workers in virtual time, with a dictionary for the API.

For tests of runtime drivers, volume types and image stores, which need the agent's internals. Others use `Cluster`.
"""

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from kcore.features.gates import DEFAULT, Gates
from kcore.meta.gvk import Resource
from kcore.meta.objects import key_of
from kcore.sim import World
from kcore.tasks import start_detached, stop
from knode.images.store import ImageStore
from knode.node.addresses import AddressPool
from knode.pods.checkpoint import Checkpoints
from knode.pods.host import NodeServices
from knode.pods.manager import PodManager
from knode.pods.workers import Workers
from knode.runtime.simulated import SimulatedDriver
from kubeling.testing.world import InlineDisk
from tests.support.knode.gaps import NodeGaps

ALLOCATABLE = {'cpu': '4', 'memory': '4Gi', 'pods': '10', 'ephemeral-storage': '10Gi'}


class VirtualNode:
    def __init__(self, root: Path, *, seed: int = 1, gates: Gates = DEFAULT, **images: Any) -> None:
        """images: further arguments of `ImageStore`, such as a registry and when it is asked."""
        self.world = World(seed)
        self.env = dataclasses.replace(self.world.host('n').env, disk=InlineDisk())
        self.began = self.env.clock.wall().timestamp()
        self.pods: dict[str, dict[str, Any]] = {}
        self.told: list[tuple[float, str, dict[str, Any]]] = []
        """The reported statuses, as (second, pod's name, status)."""
        self.events: list[tuple[float, str, str, str]] = []
        """The emitted events, as (second, pod's name, reason, message)."""
        self.node: dict[str, Any] = {'metadata': {'name': 'n', 'labels': {}}, 'spec': {}, 'status': {}}
        self.objects: dict[str, dict[str, Any]] = {}
        """What pods refer to, by `plural/namespace/name`."""
        self._handlers: list[Callable[..., None]] = []
        self._serial = 0
        self.gaps = NodeGaps(root / 'gaps')
        self.drivers = {'process': SimulatedDriver(self.env), 'other': SimulatedDriver(self.env)}
        self.drivers['other'].name = 'other'
        pool = AddressPool()
        pool.set_cidr('127.64.9.0/24')
        self.statuses = _fake(push=self._push, finish_unknown=self._forget, sent=self._sent)
        self.listed = asyncio.Event()
        """Whether the API has answered the agent's first list of pods."""
        self.listed.set()
        self._informer = _fake(
            synced=self.listed.wait,
            on_change=self._subscribe,
            store=_fake(get=self.pods.get, list=lambda: list(self.pods.values())),
        )
        objects = _fake(
            read=self._read,
            follow=lambda refs, on_change: None,
            is_watching=lambda refs: True,
            token=_nothing,
            services=lambda namespace, own_network: (),
        )
        self.host = NodeServices(
            self.env,
            'n',
            '127.0.0.1',
            self.drivers,
            pool,
            Checkpoints(self.env, root),
            objects,
            self.statuses,
            _fake(event=self._event),
            ImageStore(self.env, root / 'images', **images),
            ALLOCATABLE,
            lambda: self.node,
            record_case=self.gaps.recorder.record_case,
        )
        self.host.images.node = self.host.node
        self.host.release.set(gates)
        self._build_manager()

    def _build_manager(self) -> None:
        mirrors = _fake(keep=lambda pod: None, drop=lambda pod: None, settle=lambda: None)
        self.workers = Workers()
        self.manager = PodManager(
            self.host, self._informer, self.statuses, mirrors, workers=self.workers, refusal=lambda pod: None
        )

    @property
    def now(self) -> float:
        return round(self.env.clock.wall().timestamp() - self.began, 1)

    def run(self, script: Callable[[], Awaitable[None]]) -> None:
        """Run the script beside the pod manager, in virtual time."""

        async def main() -> None:
            await self._start_manager()
            await script()
            await stop(self._running)

        self.world.run(main())

    async def _start_manager(self) -> None:
        self._running = start_detached('manager', self.manager.run())
        await asyncio.sleep(0.001)  # time passes only when the manager is idle

    @contextlib.asynccontextmanager
    async def agent_away(self) -> AsyncIterator[None]:
        """Stop the agent for the block, and leave its containers running. The next agent waits for `listed`."""
        await stop(self._running)
        self._handlers.clear()
        self.listed.clear()
        yield
        self._build_manager()
        await self._start_manager()

    # --- the API's side

    def create(self, name: str, notes: dict[str, str] | None = None, **spec: Any) -> dict[str, Any]:
        """A pod that is bound here. notes: what its simulated containers do, e.g. {'run-for': '5'}."""
        self._serial += 1
        annotations = {f'simulated.kubeling.dev/{k}': v for k, v in (notes or {}).items()}
        meta = {'name': name, 'namespace': 'default', 'uid': f'u{self._serial}', 'annotations': annotations}
        containers = spec.pop('containers', None) or [{'name': 'c', 'image': 'busybox'}]
        pod = {
            'apiVersion': 'v1',
            'kind': 'Pod',
            'metadata': meta,
            'spec': {'containers': containers, 'nodeName': 'n', 'terminationGracePeriodSeconds': 30, **spec},
        }
        self.write(pod)
        return pod

    def delete(self, name: str, grace_s: int = 30) -> None:
        pod = self.pods[f'default/{name}']
        meta = {**pod['metadata'], 'deletionTimestamp': '2026-01-01T00:00:00Z', 'deletionGracePeriodSeconds': grace_s}
        self.write({**pod, 'metadata': meta})

    def resize(self, name: str, **resources: Any) -> None:
        """Give the pod's only container other resources."""
        pod = self.pods[f'default/{name}']
        containers = [{**pod['spec']['containers'][0], 'resources': resources}]
        self.write({**pod, 'spec': {**pod['spec'], 'containers': containers}})

    def write(self, pod: dict[str, Any]) -> None:
        old = self.pods.get(key_of(pod))
        self.pods[key_of(pod)] = pod
        for handler in self._handlers:
            handler(old, pod)

    def _subscribe(self, handler: Callable[..., None]) -> None:
        self._handlers.append(handler)
        for pod in list(self.pods.values()):
            handler(None, pod)

    def _forget(self, pod: dict[str, Any]) -> None:
        old = self.pods.pop(key_of(pod), None)
        for handler in self._handlers if old else ():
            asyncio.get_running_loop().call_soon(handler, old, None)

    def _push(self, pod: dict[str, Any], status: dict[str, Any], *, finished: bool) -> None:
        if status:
            self.told.append((self.now, pod['metadata']['name'], status))
        if finished:
            self._forget(pod)

    async def _read(self, resource: Resource, name: str, namespace: str) -> dict[str, Any] | None:
        return self.objects.get(f'{resource.plural}/{namespace}/{name}')

    async def _sent(self, uids: Any) -> None:
        return None

    def _event(self, pod: dict[str, Any], kind: str, reason: str, message: str, *, field_path: str = '') -> None:
        self.events.append((self.now, pod['metadata']['name'], reason, message))

    # --- what a test asks

    def status(self, name: str) -> dict[str, Any]:
        """The pod's last reported status."""
        return next(status for _, n, status in reversed(self.told) if n == name)

    def heard(self, name: str, *reasons: str) -> list[tuple[float, str, str]]:
        """(second, reason, message) of the pod's events of these reasons."""
        return [(at, reason, text) for at, n, reason, text in self.events if n == name and reason in reasons]


def _fake(**members: Any) -> Any:
    return SimpleNamespace(**members)


async def _nothing(*args: Any) -> None:
    return None
