"""`/logs/` has the agent's own log only if that is a file."""

import os

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from kcore.log import LOG_DESCRIPTOR
from knode.pods.workers import Workers
from knode.server.nodelogs import NodeLogs

pytestmark = pytest.mark.needs('linux')


@pytest.mark.parametrize('target', ['file', 'deleted file', 'pipe', 'device'])
async def test_the_agents_log_is_served_only_from_a_file(env, tmp_path, target):
    path = tmp_path / 'stderr'
    if target == 'pipe':
        os.mkfifo(path)
    with open(os.devnull if target == 'device' else path, 'w+b', buffering=0) as log:
        log.write(b'started\n')
        if target == 'deleted file':
            path.unlink()
        app = web.Application()
        with LOG_DESCRIPTOR.set(log.fileno()):
            NodeLogs(env, Workers()).add_routes(app.router)
        async with TestClient(TestServer(app)) as client:
            assert ('kubelet.log' in await (await client.get('/logs/')).text()) == (target == 'file')
            found = await (await client.get('/logs/?query=kubelet')).text()
    assert found == ('started\n' if target == 'file' else '\nlog not found for kubelet\n')
