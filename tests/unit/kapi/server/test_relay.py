"""A relayed response ends when its client leaves."""

import asyncio
from types import SimpleNamespace

import pytest

from kapi.server.relay import while_connected


async def test_a_wait_for_the_other_server_ends_when_the_client_leaves(monkeypatch):
    request = SimpleNamespace()
    monkeypatch.setattr('kapi.server.relay.when_abandoned', lambda one, callback: setattr(one, 'leave', callback))
    asyncio.get_running_loop().call_soon(lambda: request.leave())  # noqa: PLW0108 — the block sets it first
    with pytest.raises(ConnectionResetError):
        async with while_connected(request):
            await asyncio.Event().wait()


async def test_a_timeout_of_the_other_server_is_not_taken_for_a_client_that_left():
    with pytest.raises(TimeoutError, match='the other server'):
        async with while_connected(SimpleNamespace(protocol=None)):
            raise TimeoutError('the other server')
