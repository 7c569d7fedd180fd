"""The pings to a client whose input waits for its pod."""

import asyncio

from kcore import tasks
from knode.server.streams import stalls


async def test_a_client_is_pinged_although_no_delivery_lasts_a_whole_interval(monkeypatch):
    async def deliver_slowly():
        while True:
            await watched.watch(asyncio.sleep(0))

    async def ping():
        pings.append('ping')
        raise ConnectionResetError

    monkeypatch.setattr(stalls, 'PING_S', 0.01)
    watched = stalls.Stalls()
    pings = []
    await tasks.first(deliver_slowly(), watched.until_lost(ping))
    assert pings == ['ping']
