"""The store's membership follows the servers: each joins as a learner, and an odd number of them vote."""

import asyncio
import contextlib
from collections.abc import Iterable, Mapping
from typing import Any

from kcore.env import Env
from knode.agent.discovery import explain_unreachable
from kstore.client import StoreClient
from kstore.errors import StoreError
from kubeling.cluster.directory import intact
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.repair import ASK_TIMEOUT_S, POLL_S, agreed
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout, MachineLayout, host_and_port

VOTERS_MAX = 5
"""The most voting members of the store. The members of further servers stay learners."""
CONNECT_S = 3.0
Status = Mapping[str, Any]
"""A member's status, as `StoreClient.status` returns it."""


def new_id(env: Env) -> int:
    """A random Raft id. None may be used twice, even by a cluster that is restored from an old backup."""
    return env.rng.randrange(10**8, 10**9)


def store_client(
    layout: Layout, addresses: Iterable[tuple[str, int]], env: Env, deadline_s: float = ASK_TIMEOUT_S
) -> StoreClient:
    """A client of this epoch's store. It refuses a server that was recovered alone, despite equal keys and address."""
    tls = ClusterPlan(layout, env).store_identity().client
    roster = Roster.of(layout, env)
    cluster = roster.cluster if roster else ''
    return StoreClient(list(addresses), env, tls=tls, deadline_s=deadline_s, cluster=cluster)


def promotions(leader: Status) -> list[int]:
    """The learners that should vote. An even number of voters tolerates no more failures than one voter less."""
    ready = [member for member in leader['learners'] if member in leader['active']]
    possible = min(len(leader['voters']) + len(ready), VOTERS_MAX)
    odd = possible if possible % 2 else possible - 1
    return ready[: max(0, odd - len(leader['voters']))]


async def closed(address: tuple[str, int], env: Env) -> str:
    """Try to connect to an address, and return why that failed; empty if it worked."""
    try:
        async with asyncio.timeout(CONNECT_S):
            transport, _ = await env.net.connect(asyncio.Protocol, *address)
    except OSError as e:
        return explain_unreachable(host_and_port(address), e)
    transport.close()
    return ''


async def enrol(layout: MachineLayout, env: Env) -> MachineLayout:
    """Add this server as a new, empty learner, in place of any member at its address. Raises ClusterError."""
    roster = Roster.load(layout, env)
    own = host_and_port(layout.address('store', 1))
    others = [roster.store(server) for name, server in roster.servers.items() if name != layout.machine]
    if not others:
        raise ClusterError(f'no other server has a copy of {layout.store_data(1)}; put it back, or {intact.RESTORE}.')
    reasons = await asyncio.gather(*(closed(address, env) for address in others))
    if all(reasons):
        raise ClusterError(f'the store at {reasons[0]}.')
    layout = layout.with_member(1, new_id(env))
    try:
        async with store_client(layout, others, env) as store:
            await leave(store, own)
            await agreed(store.member_add, layout.member(1), own)
    except StoreError as e:
        raise ClusterError(f'the store does not accept a new member: {e}; see `kctl machines` on a server.') from e
    intact.mark_new(layout, 1, env)
    layout.save(env)
    return layout


async def leave(store: StoreClient, address: str) -> None:
    """Remove the member at this address, if there is one. A leader hands over first. Raises StoreError."""
    await store.revision()
    status = await store.status()
    for member in (m for m, at in status['members'].items() if at == address):
        if status['voters'] == [member] and status['member'] in status['learners']:
            await agreed(store.member_promote, status['member'])
            status = await store.status()
        if status['leader'] == member and status['member'] in status['voters']:
            await agreed(store.move_leader, status['member'])
            with contextlib.suppress(TimeoutError):  # the removal then causes an election
                async with asyncio.timeout(CONNECT_S):
                    while (await store.status())['leader'] in (member, 0):  # noqa: ASYNC110 — another process decides
                        await asyncio.sleep(POLL_S)
        await agreed(store.member_remove, member)
