"""Fixtures: a misbehaving API server and a client of it."""

import pytest

from kclient.api import Client
from kclient.kubeconfig import ClientConfig
from kcore.env import Env
from tests.support.kclient.fake_api import FakeApi


@pytest.fixture
def env() -> Env:
    return Env.real(seed=1)


@pytest.fixture
async def api():
    server = FakeApi()
    await server.start()
    yield server
    await server.stop()


@pytest.fixture
async def client(api, env):
    async with Client(ClientConfig((api.url,)), env, user_agent='test') as client:
        yield client
