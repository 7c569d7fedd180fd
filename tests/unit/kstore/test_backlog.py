"""A leader keeps the entries of a lagging follower in files, and falls back to a snapshot when it cannot."""

import asyncio
import random
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcore import tasks
from kcore.sim import World
from kstore.raft.config import RaftConfig
from kstore.raft.core import RaftCore, StoredState
from kstore.raft.messages import ConfState, HardState, Message, MessageType, SnapshotMeta
from kstore.replication import retention
from kstore.replication.backlog import BacklogFiles
from kstore.replication.ports import NodeConfig

DIRECTORY = Path('/backlog')


class Leader:
    """The only voter. Its learner has the first entry, and the appends to it are lost until `catch_up`."""

    def __init__(self, disk):
        self.disk = disk
        self.backlog = BacklogFiles(DIRECTORY, disk)
        stored = StoredState(HardState(0, 0, 0), SnapshotMeta(0, 0, ConfState((1,), (), (2,))), ())
        self.core = RaftCore(RaftConfig(1), stored, random.Random(1))
        self.core.backlog = self.backlog
        self.wal = SimpleNamespace(crowded=False)
        writer = SimpleNamespace(wal=self.wal, is_cutting=False, cut=RaftCore.compact)
        self.retention = retention.Retention(SimpleNamespace(durable_index=1000), writer, self.backlog)
        self.core.tick()
        self.respond(index=1)

    def respond(self, **fields):
        self.core.step(Message(MessageType.APPEND_RESP, 1, 2, 1, **fields))

    async def turn(self):
        sent = []
        self.core.flush_deferred(to_all=True)
        while rd := self.core.ready():
            self.core.advance()
            sent += rd.send_now
        self.retention.trim(self.core, NodeConfig(1, Path('/'), (), log_keep_bytes=200))
        await asyncio.sleep(1)  # virtual time for the files
        return sent

    async def write(self):
        for n in range(40):
            self.core.propose(b'%100d' % n)
            await self.turn()

    async def catch_up(self):
        """The numbers that the learner gets, or None if it is sent a snapshot."""
        self.respond(index=self.core.log.last, reject=True, hint=1)
        numbers = []
        for _ in range(50):
            for m in await self.turn():
                if m.type == MessageType.SNAPSHOT:
                    return None
                numbers += [int(entry.data) for entry in m.entries]
                self.respond(index=m.index + len(m.entries))
        return numbers


def run(scenario):
    """Run a scenario beside a file of an earlier run, and check that no file is left."""
    world = World(1)
    disk = world.host('leader').disk
    disk.replace(DIRECTORY / 'old.entries', b'')

    async def main():
        leader = Leader(disk)
        files = tasks.start_detached('backlog', leader.backlog.run(lambda: None))
        await scenario(leader)
        await tasks.stop(files)

    world.run(main())
    assert disk.listdir(DIRECTORY) == []


@pytest.mark.parametrize(('state_bytes', 'received'), [(2000, list(range(40))), (1000, None)])
def test_the_backlog_may_grow_to_twice_the_state(monkeypatch, state_bytes, received):
    monkeypatch.setattr(retention, 'BACKLOG_BYTES_FLOOR', 0)

    async def scenario(leader):
        leader.retention.state_bytes = lambda: state_bytes
        await leader.write()
        assert leader.core.log.bytes < 400
        assert await leader.catch_up() == received

    run(scenario)


@pytest.mark.parametrize('fault', ['damaged file', 'deleted file', 'full disk', 'crowded log'])
def test_a_backlog_that_fails_is_replaced_by_a_snapshot(fault):
    async def scenario(leader):
        await leader.write()
        file = DIRECTORY / leader.disk.listdir(DIRECTORY)[3]
        if fault == 'damaged file':
            leader.disk.damage(file, 50)
        elif fault == 'deleted file':
            leader.disk.remove(file)
        elif fault == 'full disk':
            leader.disk.capacity = leader.disk.used
            await leader.write()
        else:
            leader.wal.crowded = True
        assert await leader.catch_up() is None

    run(scenario)
