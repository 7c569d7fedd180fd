"""What a leader tells a client when its log has no room for the write, on virtual time."""

import asyncio

import pytest

from kstore.command import Action, Command
from kstore.errors import NoLeader, NoSpace
from kstore.raft.errors import LogFull
from kstore.wire import WRITE
from tests.support.kstore.etcdapi.simulated import simulated


@pytest.mark.parametrize(('retry', 'error'), [(False, NoSpace), (True, NoLeader)])
@simulated(1)
async def test_only_a_first_try_is_refused_because_a_retry_may_have_been_applied(store, retry, error):
    """NoSpace is final. After NoLeader a client sends its retry again."""
    member = store.member
    member.node.propose = lambda _, done: asyncio.get_running_loop().call_soon(done, LogFull('the disk is full'))
    command = Command(Action.PUT, (b'k', b'v'), client=7, sequence=1, retry=retry)
    with pytest.raises(error):
        await member.router.ask(WRITE, command.encode())
