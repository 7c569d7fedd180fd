"""Fixtures that build pods, records and views, and a process driver that must leave nothing behind."""

import os
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import psutil
import pytest

from kcore.env import Env
from knode.pods.checkpoint import Checkpoint
from knode.pods.model import PodView
from knode.pods.paths import PodPaths
from knode.pods.state import PodState
from knode.runtime.driver import NS_PER_SECOND, Capabilities, ContainerRecord, ContainerSpec, Handle, SandboxSpec
from knode.runtime.facts import AttemptFacts
from knode.runtime.process import ProcessDriver
from knode.runtime.shim.contract import CONTAINER_VARIABLE
from tests.lab.waiting import until

NOW = 1_800_000_000.0


@pytest.fixture
def env() -> Env:
    return Env.real(seed=1)


@pytest.fixture
def make_pod() -> Callable[..., dict[str, Any]]:
    def make(**spec: Any) -> dict[str, Any]:
        containers = spec.pop('containers', [{'name': 'c', 'image': 'busybox'}])
        meta = {'name': 'p', 'namespace': 'default', 'uid': 'u1', 'labels': {'app': 'x'}}
        return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': meta, 'spec': {'containers': containers, **spec}}

    return make


@pytest.fixture
def make_record() -> Callable[..., ContainerRecord]:
    """A builder of records: running, or `ended=code`. `age` is the time since the end, and `ran` the duration."""

    def make(name: str = 'c', attempt: int = 0, **given: Any) -> ContainerRecord:
        age = given.pop('age', 0.0)
        ran = given.pop('ran', 1.0)
        code = given.pop('ended', None)
        facts = {'sandbox': 's', 'backoff_s': given.pop('backoff_s', 0.0), 'image': 'busybox'} | given.pop('facts', {})
        end = int((NOW - age) * NS_PER_SECOND) if code is not None else 0
        start = end - int(ran * NS_PER_SECOND) if end else int((NOW - ran) * NS_PER_SECOND)
        return ContainerRecord(
            f'{name}{attempt}',
            name,
            attempt,
            pid=1,
            started_ns=start,
            finished_ns=end,
            exit_code=code or 0,
            reason='' if code is None else 'Error' if code else 'Completed',
            facts=AttemptFacts(**facts),
            **given,
        )

    return make


@pytest.fixture
def make_view() -> Callable[..., PodView]:
    def make(pod: dict[str, Any], *records: ContainerRecord, **given: Any) -> PodView:
        by_name: dict[str, list[ContainerRecord]] = {}
        for r in records:
            by_name.setdefault(r.name, []).append(r)
        return PodView(pod, by_name, given.pop('now', NOW), given.pop('sandbox', 's'), **given)

    return make


@pytest.fixture
def make_state(tmp_path: Path, make_pod: Callable[..., dict[str, Any]]) -> Callable[..., PodState]:
    """A pod in `tmp_path/pods/u1`. can: capabilities of its driver, which observes `records`."""

    def make(
        pod: dict[str, Any] | None = None, *records: ContainerRecord, can: Capabilities | None = None, **driver: Any
    ) -> PodState:
        pod = pod or make_pod()
        handle = Handle('process', 'u1', str(tmp_path / 'pods' / 'u1'), 1, 2)
        known = {'observe': lambda handle: records, 'alive': lambda handle: True, 'stats': lambda handle: {}}
        stub = SimpleNamespace(capabilities=can or Capabilities(), **{**known, **driver})
        checkpoint = Checkpoint(pod, '127.0.0.1', '2026-01-02T00:00:00Z', handle, level='privileged')
        return PodState(checkpoint, PodPaths(Path(handle.directory)), stub, desired=pod)  # type: ignore[arg-type]

    return make


class Rig:
    """One sandbox of the process driver."""

    def __init__(self, env: Env, driver: ProcessDriver, root: Path) -> None:
        self.env = env
        self.driver = driver
        self.root = root
        self.serial = 0
        self.changes = 0

    def changed(self) -> None:
        self.changes += 1

    async def open(self, uid: str = 'u1') -> Handle:
        directory = self.root / uid
        directory.mkdir(parents=True, exist_ok=True)
        return await self.driver.open(SandboxSpec(uid, 'default', 'p', str(directory)), self.changed)

    async def start(self, handle: Handle, *argv: str, **more: Any) -> ContainerRecord:
        self.serial += 1
        number = self.serial
        # Unique on the machine, as in production: leftovers are found by this mark, also by a test run beside this one.
        container_id = f'{handle.uid}-{number}-{os.getpid()}'
        spec = ContainerSpec(
            id=container_id,
            name=more.pop('name', 'c'),
            attempt=number,
            argv=argv,
            env={'PATH': os.environ['PATH'], CONTAINER_VARIABLE: container_id, **more.pop('env', {})},
            cwd=more.pop('cwd', handle.directory),
            log=f'{handle.directory}/logs/{number}.log',
            **more,
        )
        return await self.driver.start(handle, spec)

    def record(self, handle: Handle, container_id: str) -> ContainerRecord:
        return next(r for r in self.driver.observe(handle) if r.id == container_id)


@pytest.fixture
async def rig(env: Env, tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[Rig]:
    """A sandbox of the process driver. At the end no process may carry a mark of this test's containers.

    The last thing of a shim to go is its directory. With the parameter `machine` the pods have no namespaces, as where
    the kernel gives none.
    """
    driver = ProcessDriver(env)
    if getattr(request, 'param', 'own') == 'own':
        await driver.prepare()
    made = Rig(env, driver, tmp_path)
    yield made
    for pod in list(driver._pods.values()):
        await driver.remove(pod.handle)
    await driver.close()
    await until(lambda: not processes_below(tmp_path))


def processes_below(root: Path) -> list[int]:
    """Living processes whose working directory or environment points into `root`."""
    found = []
    for process in psutil.process_iter():
        try:
            if process.status() == psutil.STATUS_ZOMBIE:
                continue
            where = [process.cwd(), *process.environ().values()]
        except psutil.Error:
            continue
        if any(str(root) in text for text in where) and process.pid != os.getpid():
            found.append(process.pid)
    return found


@pytest.fixture
def remaining() -> Callable[[Path], list[int]]:
    return processes_below


@pytest.fixture
def eventually() -> Callable[..., Any]:
    return until
