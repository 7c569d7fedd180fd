"""Fixtures: an agent process with a real API server, and waits for its pods."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kclient.api import Client
from kclient.errors import NotFound
from kcore.env import Env
from kcore.meta.gvk import PODS
from kubeling.cluster.supervisor.pod_ends import kill_pods
from tests.lab.waiting import until
from tests.support.knode.agent_world import World, connected


@pytest.fixture
async def world(tmp_path: Path, remaining) -> AsyncIterator[World]:
    w = World(tmp_path, Env.real())
    await w.start_api()
    await w.start_agent()
    yield w
    await w.close()
    left = remaining(tmp_path)
    kill_pods(tmp_path / 'n1', w.env)  # those of a test that has failed
    assert left == []


@pytest.fixture
async def client(world: World) -> AsyncIterator[Client]:
    async with connected(world) as c:
        yield c


async def wait_for(client: Client, name: str, condition) -> dict | None:
    """Wait until `condition` holds for a pod. It gets None while there is no such pod."""

    async def look() -> dict | None:
        try:
            return await client.get(PODS, name, 'default')
        except NotFound:
            return None

    return await until(look, condition, every_s=0.05)


def running(p) -> bool:
    statuses = ((p or {}).get('status') or {}).get('containerStatuses') or [{}]
    return 'running' in (statuses[0].get('state') or {})
