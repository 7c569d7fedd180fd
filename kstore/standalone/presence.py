"""A member's own part in the membership: it publishes its name and URLs, takes its vote, and ends once removed."""

import asyncio
from collections.abc import Callable
from typing import Any, NoReturn

import structlog

from kcore.env import Env
from kcore.network.tls import ClientTls
from kstore.command import Action, Caller, Command
from kstore.errors import StoreError
from kstore.member.member import Member
from kstore.standalone.identity import ask
from kstore.state.auth import ROOT
from kstore.wire import LEVEL, Op

log = structlog.get_logger('kstore.member')

RETRY_S = 0.1
REMOVED_CHECK_S = 2.0
"""How often a member that hears from no leader asks the others whether it has been removed."""


class Removed(Exception):
    """The cluster has removed this member."""


async def settle(member: Member, own: dict[str, Any], peer_urls: list[str], ready: Callable[[], None]) -> None:
    """Publish the fields `own`, and become a voter if this member was added as one. Then call `ready`."""
    await member.leader_known.wait()
    while True:
        try:
            await _settle(member, own, peer_urls)
        except StoreError as e:
            log.debug('member is not settled yet', err=str(e))
            await asyncio.sleep(RETRY_S)
        else:
            return ready()


async def _settle(member: Member, own: dict[str, Any], peer_urls: list[str]) -> None:
    me = member.config.id
    await member.barrier.passed()
    if member.fsm.level < LEVEL and not member.config.join:  # no founder is older, even one that has not started
        await member.router.ask(Op.WRITE, Command(Action.UPGRADE, [list(member.members)]).encode())
    known = member.fsm.profiles().get(me, {})
    wanted = {'peer_urls': peer_urls} | known | own
    changed = {field: value for field, value in wanted.items() if known.get(field) != value}
    if changed:
        await member.router.ask(Op.WRITE, Command(Action.DESCRIBE, [me, changed], caller=Caller(ROOT)).encode())
    if known.get('voter') and member.node.is_learner:
        await member.router.ask(Op.ADMIN, ['promote', me])
        await member.barrier.passed()


async def wait_for_removal(member: Member, env: Env, tls: ClientTls) -> NoReturn:
    """Raise Removed once the cluster has removed this member. It has to ask, because the leader stops sending to it."""
    me = member.config.id
    cluster = member.config.cluster
    while True:
        await asyncio.sleep(REMOVED_CHECK_S)
        if member.node.hears_leader:
            continue
        for status in await ask([address for m, address in member.members.items() if m != me], env, tls):
            if isinstance(status, dict) and status['cluster'] == cluster and me in status.get('removed', ()):
                raise Removed
