"""What a pod is told when the helper process that starts it gives no answer."""

import asyncio

import pytest

from knode.node.errors import ShimError
from knode.runtime.zygote import Zygote

pytestmark = pytest.mark.needs('linux')


async def test_a_zygote_that_is_too_slow_blames_the_busy_machine(env, monkeypatch):
    monkeypatch.setattr('knode.runtime.zygote.FORK_TIMEOUT_S', 0)
    monkeypatch.setattr(Zygote, '_start', lambda _: asyncio.Event().wait())
    with pytest.raises(ShimError, match='the machine may be too busy'):
        await Zygote(env).probe()


async def test_a_zygote_that_cannot_start_points_to_the_log(env, monkeypatch):
    async def fail(_):
        raise BlockingIOError

    monkeypatch.setattr(Zygote, '_start', fail)
    with pytest.raises(ShimError, match="has failed; the node's log has the cause"):
        await Zygote(env).probe()
