"""The orderly stop of a member, which fails no call.

1. A leader hands over. Meanwhile writes wait, and `kstore.member.router` then brings them to the new leader.
2. The member stops listening, and sends its clients away. It stays in Raft until it has answered what it has accepted.

Each step has a time limit, and ends early if too few members are left to complete it.
"""

import asyncio
import contextlib
from collections.abc import Callable

import structlog

from kstore.member.member import Member

log = structlog.get_logger('kstore.member')

HANDOVER_S = 2.0
"""The longest time that a stopping leader waits for its successor."""
DRAIN_S = 5.0
"""The longest time that a stopping member waits for its calls. With the handover, it fits into a grace of 10 s."""
POLL_S = 0.005


async def shut_down(member: Member, *, stop_listening: Callable[[], None]) -> None:
    """Return when the member may stop. Its tasks must run until then."""
    with contextlib.suppress(TimeoutError):  # the others then elect a leader, as after a crash
        async with asyncio.timeout(HANDOVER_S):
            await _hand_over(member)
    stop_listening()
    try:
        async with asyncio.timeout(DRAIN_S):
            await _drain(member)
            await _hand_over(member)  # a leader that stops at the same time may have chosen this member
    except TimeoutError:
        log.warning('member stops before its calls or its handover have ended', waited_s=DRAIN_S)


async def _hand_over(member: Member) -> None:
    """If this member leads and another one can, wait until that one does."""
    node = member.node
    if not node.is_leader:
        return
    successor = 0
    while _has_quorum(member) and node.leader_id in (0, member.config.id):
        if node.is_leader:
            candidates = _candidates(member)
            if not candidates:
                return
            if successor not in candidates:
                successor = candidates[0]
                log.info('leadership is handed over before the stop', to=successor)
            node.transfer_leader(successor)  # this begins anew only if Raft has given the last attempt up
        await asyncio.sleep(POLL_S)


def _candidates(member: Member) -> list[int]:
    """The other voters that answer, beginning with the one that has most of the log."""
    status = member.node.status()
    others = [voter for voter in status.conf.voters if member.peers.up(voter) and status.peers[voter].active]
    return sorted(others, key=lambda voter: status.peers[voter].match, reverse=True)


async def _drain(member: Member) -> None:
    frontend = member.http_frontend
    if frontend is not None:
        frontend.drain()
    own_clients = [connection for connection in member.connections if connection.is_client]
    for connection in own_clients:
        connection.ignore_requests()
    await _wait_while(member, lambda: _has_requests(member))
    for connection in own_clients:
        connection.close()
    await _wait_while(member, lambda: frontend is not None and frontend.has_clients)


def _has_requests(member: Member) -> bool:
    """Whether a write or a read waits for Raft."""
    return bool(member.tickets.inflight or member.barrier.waiting or member.barrier.in_round)


async def _wait_while(member: Member, is_busy: Callable[[], bool]) -> None:
    await asyncio.sleep(0)  # output that is queued leaves, even if there is nothing to wait for
    while is_busy() and _has_quorum(member):  # noqa: ASYNC110 — the conditions have many sources, and no events
        await asyncio.sleep(POLL_S)


def _has_quorum(member: Member) -> bool:
    node = member.node
    return node.running and node.has_quorum(lambda voter: voter == member.config.id or member.peers.up(voter))
