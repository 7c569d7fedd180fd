"""Fixtures for tests of controllers: the real API server and a pretended node agent, in virtual time."""

import asyncio
from contextlib import aclosing
from functools import partial

import pytest

from kclient.api import Client
from kclient.errors import NotFound
from tests.lab import waiting
from tests.support.plane import Agent, Plane, bare_cluster

EVERY_S = 0.1


@pytest.fixture
async def plane(_kubeling_runner):
    """A bare cluster. The runner puts the test and all its fixtures on the event loop that has virtual time."""
    async with bare_cluster() as cluster, aclosing(Plane(cluster, asyncio.get_running_loop())) as made:
        yield made


@pytest.fixture
def admin(plane) -> Client:
    return plane.admin


@pytest.fixture
def background(plane):
    """Start coroutines that end with the test. An error in one fails the test."""
    return plane.start


@pytest.fixture
def controllers(plane):
    """Run all controllers, or those named."""
    return plane.controllers


@pytest.fixture
async def agent(plane) -> Agent:
    agent = Agent(plane.admin, 'node-1')
    plane.start(agent.run())
    await agent.pods.synced()
    return agent


@pytest.fixture
def until():
    """`waiting.until` with slower polling: virtual time costs nothing, but each check does."""
    return partial(waiting.until, every_s=EVERY_S)


@pytest.fixture
def exists():
    async def ask(client: Client, resource, name: str, namespace: str | None = None):
        try:
            return await client.get(resource, name, namespace)
        except NotFound:
            return None

    return ask
