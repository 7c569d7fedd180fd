"""Which real threads virtual time waits for."""

import asyncio
import threading
from types import SimpleNamespace

import pytest

from kcore.sim import outside

WORKER = 'AnyIO worker thread'


@pytest.mark.parametrize(
    ('name', 'owner', 'jobs', 'waits'),
    [
        (WORKER, 'this loop', 1, True),
        (WORKER, 'all loops', 1, True),
        (WORKER, 'another loop', 1, False),
        (WORKER, 'this loop', 0, False),
        ('other', 'this loop', 1, False),
    ],
)
async def test_time_waits_only_for_a_busy_worker_of_anyio_that_can_serve_its_loop(
    name, owner, jobs, waits, monkeypatch
):
    loop = asyncio.get_running_loop()
    owners = {'this loop': {'loop': loop}, 'all loops': {}, 'another loop': {'loop': object()}}
    thread = SimpleNamespace(name=name, queue=SimpleNamespace(unfinished_tasks=jobs), **owners[owner])
    with monkeypatch.context() as patch:
        patch.setattr(threading, 'enumerate', lambda: [thread])
        patch.setattr(outside, 'time', SimpleNamespace(monotonic=lambda: 0.0))
        assert outside.Outside(loop).stops_time() == waits
