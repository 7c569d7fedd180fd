"""Runs a part of a component under the cluster's gates, and starts it again when they change."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from kclient.api import Client
from kclient.errors import ClientError
from kcore import tasks
from kcore.backoff import Backoff
from kcore.loggers import LibraryLogger

log = LibraryLogger('kclient.release')


async def run_with_release(client: Client, work: Callable[[], Coroutine[Any, Any, object]]) -> None:
    """Run `work` until it returns. `client.release.gates` are the cluster's during each run."""
    await _ask(client)
    while True:
        gates = client.release.gates
        async with asyncio.TaskGroup() as group:
            both = tasks.start(group, 'work', work()), tasks.start(group, 'release', client.release.changed(gates))
            await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
            for task in both:
                task.cancel()
        if client.release.gates == gates:
            return
        log.info('the cluster serves another release', release=client.release.gates.text)


async def _ask(client: Client) -> None:
    """Ask the API server for its Kubernetes release, until it answers. The client's last answer may be old."""
    backoff = Backoff(0.1, 5.0, client.env.rng)
    while True:
        try:
            return await client.ask_release()
        except ClientError as e:
            log.warning('the release is not known yet', err=str(e))
        await asyncio.sleep(backoff.next())
