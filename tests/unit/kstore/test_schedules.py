"""When a leader compacts and sends what it has deferred, and in which order a client tries the members."""

import asyncio
from types import SimpleNamespace

import pytest

from kcore.sim import World
from kcore.tasks import start_detached, stop
from kstore.client.connector import Connector
from kstore.client.dialer import Dialer, Reached
from kstore.command import Command
from kstore.member.upkeep import COMPACT_CHECK_S, compact_history
from kstore.replication.timers import DEFER_S, Timers


@pytest.mark.parametrize(
    ('age', 'count', 'step', 'revision', 'leads', 'over_quota', 'target'),
    [
        (0, 100, 10, 110, True, False, 10),
        (0, 100, 10, 109, True, False, None),
        (0, 100, 10, 110, False, False, None),
        (0, 5, 10, 10, True, False, 5),
        (0, 0, 10, 500, True, False, None),
        (300, 0, 10, 5, True, True, 5),
        (301, 0, 10, 5, True, True, None),
        (0, 0, 10, 5, True, True, None),
    ],
)
def test_a_leader_compacts_in_steps_and_a_brief_history_at_the_quota(
    *, age, count, step, revision, leads, over_quota, target
):
    proposed = []
    world = World(1)
    config = SimpleNamespace(compact_age_s=age, compact_count=count, compact_step=step)
    node = SimpleNamespace(
        is_leader=leads, propose=lambda data, done: proposed.append(Command.decode(data).arguments[0])
    )
    space = SimpleNamespace(over_quota=over_quota)
    store = SimpleNamespace(revision=revision, compacted=0)

    async def main():
        task = start_detached('compact', compact_history(config, store, node, space, world.host('h').env.clock))
        await asyncio.sleep(2.5 * COMPACT_CHECK_S)
        await stop(task)

    world.run(main())
    assert set(proposed) == ({target} if target else set())


def test_the_first_commit_is_sent_to_followers_at_once_and_later_ones_share_a_message():
    sent = []

    async def main():
        loop = asyncio.get_running_loop()
        leading = SimpleNamespace(has_deferred=True, oldest_without_quorum=None, progress={2: None})
        leading.heartbeats = SimpleNamespace(ticks_left=10)
        core = SimpleNamespace(
            leading=leading, flush_deferred=lambda to_all: sent.append((loop.time() - began) / DEFER_S)
        )
        timers = Timers(core, 1.0, lambda ticks: None, lambda: None)
        await asyncio.sleep(1)
        began = loop.time()
        for pause in (0.25, 0.25, 2, 2):
            timers.arm()
            await asyncio.sleep(pause * DEFER_S)
        timers.close()

    World(1).run(main())
    assert sent == pytest.approx([0, 1.25, 2.5], abs=0.01)


@pytest.mark.parametrize(('avoid', 'order'), [(False, 'bca'), (True, 'cab')])
def test_a_member_that_a_client_has_left_as_damaged_is_tried_last(monkeypatch, avoid, order):
    tried = []
    world = World(1)

    async def first(self, endpoints):
        """Only `b` answers."""
        tried.append(''.join(host for host, _ in endpoints))
        lost = asyncio.get_running_loop().create_future()
        link = SimpleNamespace(lost=lost, round_trip_s=0, close=lambda: lost.done() or lost.set_result(None))
        return Reached(('b', 1), link, {})

    async def main():
        hooks = SimpleNamespace(message=None, connected=lambda: None, disconnected=lambda: None)
        connector = Connector([(host, 1) for host in 'abc'], world.host('h').env, hooks, tls=None, follow_leader=False)
        task = start_detached('connector', connector.run())
        await asyncio.sleep(1)
        connector.leave(avoid=avoid)
        await asyncio.sleep(1)
        await stop(task)

    monkeypatch.setattr(Dialer, 'first', first)
    world.run(main())
    assert tried == ['abc', order]
