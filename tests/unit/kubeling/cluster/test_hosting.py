"""Components as tasks of one event loop."""

import asyncio

import pytest

from kubeling.cluster.supervisor.hosting import ComponentTask, stop_in_stages


class Slow:
    """A component that ends only when it may, or at a second cancellation."""

    def __init__(self, name, story):
        self.task = ComponentTask(name)
        self.stopping = asyncio.Event()
        self.may_end = asyncio.Event()
        self._story = story

    async def start(self):
        self.task.start(self._run).add_done_callback(lambda _: self._story.append(f'{self.task.name} ended'))
        await self.task.ready.wait()

    async def _run(self):
        self._story.append(f'{self.task.name} began')
        self.task.ready.set()
        try:
            await asyncio.Future()
        finally:
            self.stopping.set()
            await self.may_end.wait()


async def test_a_component_starts_again_only_after_its_earlier_run_has_ended():
    story = []
    store = Slow('store', story)
    await store.start()
    store.task.cancel()
    store.may_end.set()
    await store.start()
    await store.task.close()
    assert story == ['store began', 'store ended'] * 2


async def test_a_second_signal_hurries_a_client_and_its_server_still_stops_after_it():
    story = []
    server = Slow('server', story)
    client = Slow('client', story)
    await server.start()
    await client.start()
    server.may_end.set()
    stop = asyncio.create_task(stop_in_stages([[client.task], [server.task]]))
    await client.stopping.wait()
    stop.cancel()
    with pytest.raises(asyncio.CancelledError):
        await stop
    assert story[2:] == ['client ended', 'server ended']
