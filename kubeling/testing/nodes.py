"""The nodes of a test cluster: the real agent, on a simulated machine or in a process of its own."""

import io
import os
import signal
import sys
import tarfile
from dataclasses import dataclass, field

from kapi.storage.cache import Cache
from kcore import tasks
from kcore.contracts.users import NODE_USER
from kcore.ip import split_address
from kcore.meta.objects import Obj, key_of, status_of, uid_of
from knode.agent import simulated_machine
from knode.agent.core import Agent
from knode.pods.metrics import KubeletMetrics
from knode.runtime.driver import ContainerSpec
from kubeling.testing.errors import ClusterFailed
from kubeling.testing.machine import Machine
from kubeling.testing.world import World

LOG_TAIL_CHARS = 2_000


@dataclass(frozen=True, slots=True)
class SavedNode:
    machine: simulated_machine.Saved = field(default_factory=simulated_machine.Saved)
    files: bytes = b''
    """An archive of the node's directory. Only functions that run as containers write what the agent cannot rebuild."""


class Node(Machine):
    def __init__(self, world: World, name: str, saved: SavedNode) -> None:
        self._config = world.site.node_config(name)
        self._saved = saved
        super().__init__(world, name, split_address(self._config.listen)[0])

    def save(self, cache: Cache) -> SavedNode:
        return SavedNode()

    def _container(self, uid: str, name: str) -> ContainerSpec | None:
        """The description of a simulated pod's container, if that runs here."""
        return None

    def _end_container(self, uid: str, name: str, code: int) -> None:
        """Let a simulated pod's container exit, if that runs here."""


class SimulatedNode(Node):
    def __init__(self, world: World, name: str, saved: SavedNode) -> None:
        super().__init__(world, name, saved)
        self._machine = simulated_machine.SimulatedMachine(self._config, self.env, world.programs, saved.machine)
        self.env.disk.mkdir(self._config.data_dir / 'pods')
        if saved.files:
            with tarfile.open(fileobj=io.BytesIO(saved.files)) as archive:
                archive.extraction_filter = lambda member, _: member
                archive.extractall(self._config.data_dir)  # noqa: S202 — made by `save`

    def save(self, cache: Cache) -> SavedNode:
        def stored_status(pod: Obj) -> Obj:
            entry = cache.peek(f'/registry/pods/{key_of(pod)}')
            return status_of(entry.obj if entry and uid_of(entry.obj) == uid_of(pod) else pod)

        files = io.BytesIO()
        if any(program.function for program in self._world.programs.values()):
            with tarfile.open(fileobj=files, mode='w') as archive:
                archive.add(self._config.data_dir, '.', filter=self._relocatable)
        return SavedNode(self._machine.save(stored_status), files.getvalue())

    def _container(self, uid: str, name: str) -> ContainerSpec | None:
        return self._machine.driver.running(uid, name)

    def _end_container(self, uid: str, name: str, code: int) -> None:
        self._machine.driver.end(uid, name, code)

    def _relocatable(self, member: tarfile.TarInfo) -> tarfile.TarInfo:
        if member.issym() and member.linkname.startswith(f'{self._config.data_dir.parent}/'):  # or another node's
            member.linkname = os.path.relpath(member.linkname, (self._config.data_dir / member.name).parent)
        return member

    async def _serve(self) -> None:
        token = self._world.site.token(NODE_USER + self.name)
        async with self._world.client(self.env, token, f'knode/{self.name}') as client:
            await Agent(self._config, self.env, client, KubeletMetrics(), platform=self._machine.platform()).serve(
                self.ready.set
            )

    def _power_off(self) -> None:
        self._machine.power_off()

    def _set_disk(self, *, full: bool) -> None:
        self._machine.disk_full = full


class ProcessNode(Node):
    """A node whose agent runs in its own process. Partitions and delays act on its requests, at the API server."""

    _leash = -1
    _disk_full = False

    async def _serve(self) -> None:
        # No disk has this much room, so the agent takes its disk for full.
        config = self._config.model_copy(update={'eviction_hard': 'nodefs.available<1Ei'} if self._disk_full else {})
        argv = [
            sys.executable,
            '-P',
            '-m',
            'kubeling.cluster.supervisor.tied',
            config.model_dump_json(exclude_unset=True),
        ]
        log = self._world.site.folder / 'logs' / f'{self.name}.log'
        held, self._leash = os.pipe()
        child = None
        try:
            with log.open('ab') as out:
                child = await self.env.processes.spawn(argv, stdin=held, stdout=out, stderr=out, new_session=True)
            self.ready.set()
            await child.wait()
            raise ClusterFailed(f'its agent exited:\n{log.read_text()[-LOG_TAIL_CHARS:]}')
        finally:
            os.close(held)
            os.close(self._leash)
            self._leash = -1
            if child is not None:
                await tasks.shielded(child.wait())

    def _pause(self, paused: bool) -> None:
        if self._leash >= 0:
            os.write(self._leash, bytes([signal.SIGSTOP if paused else signal.SIGCONT]))

    def _set_disk(self, *, full: bool) -> None:
        if full != self._disk_full:
            self._disk_full = full
            self.restart()
