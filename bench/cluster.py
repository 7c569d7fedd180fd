"""`python -m bench cluster`: what `Cluster()` costs a test."""

import contextlib
import gc
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from bench.common import Settings
from bench.figures import Figures, emit
from kcore.meta.gvk import CONFIGMAPS
from kubeling import testing
from tests.lab import progress
from tests.lab.usage import rss_mb

TESTS = """
import json, time, pytest

@pytest.mark.parametrize('n', range({count}))
async def test_call({fixture}, n):
    await {fixture}.list('nodes')
    with open('calls', 'a') as calls:
        print(json.dumps([time.time(), time.process_time()]), file=calls)
"""


@contextlib.contextmanager
def timed(figures: Figures) -> Iterator[None]:
    wall = time.perf_counter()
    cpu = time.process_time()
    yield
    figures.add(ms=1000 * (time.perf_counter() - wall), cpu_ms=1000 * (time.process_time() - cpu))


def run_pytest(tests: str) -> list[list[float]]:
    """Run the source of a test file, and return the readings that its tests append to the file `calls`."""
    env = {**os.environ, 'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1', 'PYTHONPATH': str(Path(__file__).parents[1])}
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, 'test_it.py').write_text(tests)
        subprocess.check_output([sys.executable, '-m', 'pytest', '-p', 'kubeling.pytest_plugin'], cwd=folder, env=env)
        return [json.loads(line) for line in Path(folder, 'calls').read_text().splitlines()]


def under_pytest(fixture: str, count: int) -> None:
    calls = [[time.time(), 0.0], *run_pytest(TESTS.format(fixture=fixture, count=count))]
    first = Figures()
    further = Figures()
    for before, after in pairwise(calls):
        (further if first.values else first).add(ms=1000 * (after[0] - before[0]), cpu_ms=1000 * (after[1] - before[1]))
    emit('cluster', f'{fixture}: pytest to first call', first)
    emit('cluster', f'{fixture}: each further test', further)


async def many(count: int) -> None:
    serving = Figures()
    whole = Figures()
    async with testing.Cluster() as first, contextlib.AsyncExitStack() as others:
        await first.clock.advance(0)
        before = rss_mb(os.getpid())
        for _ in range(count - 1):
            with timed(whole):
                with timed(serving):
                    cluster = await others.enter_async_context(testing.Cluster())
                await cluster.clock.advance(0)
        whole.add(mb=(rss_mb(os.getpid()) - before) / (count - 1))
    emit('cluster', f'one of {count}: API listens', serving)
    emit('cluster', f'one of {count}: controllers idle', whole)


async def copies(objects: int, runs: int) -> None:
    cases = {
        name: Figures() for name in ('snapshot', 'fork: API listens', 'fork: controllers idle', 'restore', 'idle day')
    }
    async with testing.Cluster() as cluster:
        for n in range(objects):
            meta = {'name': f'c{n}', 'namespace': 'default'}
            await cluster.client.create(CONFIGMAPS, {'metadata': meta, 'data': {'k': 'v' * 200}})
        for _ in range(runs):
            await cluster.clock.advance(0)
            with timed(cases['idle day']):
                await cluster.clock.advance('24h')
            with timed(cases['snapshot']):
                saved = cluster.snapshot()
            async with contextlib.AsyncExitStack() as stack:
                with timed(cases['fork: controllers idle']):
                    with timed(cases['fork: API listens']):
                        other = await stack.enter_async_context(cluster.fork())
                    await other.clock.advance(0)
                assert len(await other.list('configmaps')) > objects
            with timed(cases['restore']):
                await cluster.restore(saved)
    for case, figures in cases.items():
        emit('cluster', f'{objects} objects, {case}', figures)


def run(settings: Settings) -> None:
    fixtures = ('cluster',) if settings.smoke else ('cluster', 'shared_cluster')
    progress.plan(len(fixtures), 4)
    progress.plan(2, 12)
    for fixture in fixtures:
        progress.step(f'the fixture {fixture}')
        under_pytest(fixture, 2 if settings.smoke else 10)
    gc.freeze()  # or a collection over all modules would count for one cluster
    progress.step('many clusters')
    testing.run(many(2 if settings.smoke else 50))
    gc.collect()
    progress.step('copies')
    testing.run(copies(10, 1) if settings.smoke else copies(1000, 5))
