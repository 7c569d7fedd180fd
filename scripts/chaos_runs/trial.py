"""One run of `scripts/chaos` against a store: clients write and watch, faults strike, and the result is judged."""

import argparse
import asyncio
import contextlib
import random
from functools import partial

from kcore import tasks
from kubeling.chaos.report import Report
from kubeling.chaos.timeline import SILENT_S, Role
from kubeling.localstore.members import HEAL_S, POLL_S
from scripts.chaos_runs import clock
from scripts.chaos_runs.faults import Torment
from scripts.chaos_runs.history import Witness
from scripts.chaos_runs.record import COUNTER, Record, State, count, follow, judge, write
from scripts.chaos_runs.store import Cluster
from tests.lab import waiting

DEADLINE_S = 20.0
CALM_S = 0.5
"""How long a compared store must have been whole before its next fault."""


async def settle(cluster: Cluster, record: Record) -> list[State]:
    """Read the whole state from each member by itself."""
    await cluster.recover()
    states: list[State] = []
    for member in cluster.members:
        async with cluster.client_of(member, HEAL_S) as client:
            states.append({key: found async for page in record.pages(client) for key, found in page.items()})
            kv = (await client.get(COUNTER)).kv
            states[-1][COUNTER] = (kv.value, kv.mod_revision, kv.version) if kv else (b'0', 0, 0)
    return states


async def calm_down(cluster: Cluster, record: Record) -> None:
    """Wait until all members have kept one leader for a while, and writes succeed. Raises MemberDied, TimeoutError."""
    timeline = record.timeline
    began = asyncio.get_running_loop().time()

    def is_calm() -> bool:
        cluster.raise_deaths()
        last_change = max(moment for *_, (moment, _) in timeline.roles.values())
        return timeline.is_whole() and record.last_ack > max(began, last_change) + CALM_S

    await waiting.until(is_calm, within_s=HEAL_S, every_s=POLL_S, what='a steady leader', failure=TimeoutError)


async def drive(args: argparse.Namespace, cluster: Cluster) -> Report:
    """Run the faults, and judge what the clients saw."""
    record = Record()
    until = asyncio.Event()
    repaired = asyncio.Event()  # the clients go on until then, so that the last fault shows its whole effect
    writers = [cluster.writer(n, DEADLINE_S) for n in range(args.writers)]
    counting = cluster.client(DEADLINE_S)
    watching = cluster.client(DEADLINE_S)
    clients = [*writers, counting, watching]
    witness = Witness(cluster.client, random.Random(args.seed + 1))
    torment = Torment(cluster, record, random.Random(args.seed), args.only, args.max_pause)
    workers: list[asyncio.Task[None]] = []
    observers: list[asyncio.Task[None]] = []
    stack = contextlib.ExitStack()

    async def inflict() -> None:
        await torment.run(
            lambda member: record.timeline.role_at(member.place) is Role.LEADER,
            until,
            # A pause that is compared or judged must be the effect of one fault.
            between=partial(calm_down, cluster, record) if cluster.is_compared or args.max_pause else None,
        )
        repaired.set()

    try:
        await cluster.prepare()
        await cluster.run(*cluster.members)
        for member in cluster.members:
            connect = partial(cluster.client_of, member, SILENT_S)
            observers.append(tasks.start_detached('role', record.timeline.follow_role(member.place, connect)))
        for client in clients:
            await client.start()
        await counting.put(b'/chaos-start', b'')
        record.started = record.last_ack = asyncio.get_running_loop().time()
        work = [write(client, f'w{n}', record, repaired, cluster.patience_s) for n, client in enumerate(writers)]
        work += [count(counting, record, repaired), inflict(), follow(watching, record)]
        workers = [tasks.start_detached('chaos', job) for job in work]
        for worker in workers:
            worker.add_done_callback(lambda _: until.set())  # before its time, only an error ends one
        await witness.start(args.seconds)
        stack.enter_context(clock.breaking_until(until, args.seconds))
        record.say(f'{args.stores} members serve; breaking things for {args.seconds:g} s')
        await until.wait()
        clock.judging()
        await asyncio.gather(*workers[:-1])
        record.say('comparing all members')
        states = await settle(cluster, record)
        watcher = workers[-1]
        with contextlib.suppress(TimeoutError):  # the judge counts what is missing
            await waiting.until(
                lambda: len(record.seen) >= len(states[0]) - 1 or watcher.done(),
                within_s=HEAL_S,
                every_s=POLL_S,
                failure=TimeoutError,
            )
        record.say('looking for one order of all operations')
        violation = await witness.judge()
    finally:
        until.set()
        await tasks.stop(*observers, *(worker for worker in workers if not worker.done()))
        await witness.close()
        for client in clients:
            await client.close()
        await cluster.close()
        stack.close()
    figures = judge(record, states) | {'unexplained': int(bool(violation)), 'died by itself': len(cluster.deaths())}
    acknowledged = figures.pop('acknowledged')
    of_disks = {'unsynced bytes at power cuts': torment.unsynced_bytes, 'members replaced': cluster.replaced}
    notes = {
        **({} if cluster.is_compared else of_disks),
        'operations in one order': len(witness.history.operations),
        'longest write unavailability': record.longest_pause(),
    }
    problems = [violation, *cluster.deaths(), '' if acknowledged else 'no write was acknowledged']
    problems += record.timeline.long_pauses(args.max_pause)
    done = {'acknowledged': acknowledged}
    return Report(done, figures, torment.struck, notes, list(filter(None, problems)), record.timeline)
