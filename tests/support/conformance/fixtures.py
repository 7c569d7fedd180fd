"""Fixtures for tests that re-express upstream's conformance suite: the API server's own, kubectl on it, a cluster."""

import asyncio
import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import orjson
import pytest

from kcore.children import communicate
from tests.support.clusters import LOOPBACK, LocalCluster
from tests.support.conformance.pods import WITH_IMAGES
from tests.support.kubectl import KUBECTL
from tests.support.ports import port_base

KUBECTL_TIMEOUT_S = 60
IMAGES = {
    'busybox': 'busybox', 'alpine': 'busybox', 'agnhost': 'agnhost', 'python': 'python',
    'registry.k8s.io/e2e-test-images/agnhost:2.53': 'agnhost',
}  # fmt: skip


class Kubectl:
    """kubectl on the API server in this process."""

    def __init__(self, home: Path, kubeconfig: Path) -> None:
        self._env = {**os.environ, 'KUBECONFIG': str(kubeconfig), 'HOME': str(home)}

    async def start(self, *words: str, **kw: Any) -> asyncio.subprocess.Process:
        return await asyncio.create_subprocess_exec(KUBECTL, *words, env=self._env, **kw)

    async def __call__(self, *words: str, stdin: Any = None, fails: bool = False) -> str:
        """Run kubectl, check its exit code, and return both output streams.

        `stdin` is text, or an object sent as JSON.
        """
        pipe = asyncio.subprocess.PIPE
        body = stdin if isinstance(stdin, str) or stdin is None else orjson.dumps(stdin).decode()
        process = await self.start(*words, stdin=pipe, stdout=pipe, stderr=asyncio.subprocess.STDOUT)
        async with asyncio.timeout(KUBECTL_TIMEOUT_S):
            out, _ = await communicate(process, (body or '').encode())
        assert (process.returncode != 0) is fails, out.decode()
        return out.decode()


@pytest.fixture
async def kubectl(world: SimpleNamespace, authority: Any, tmp_path: Path) -> Kubectl:
    cert, key = authority.issue('user-admin-system-masters', 'admin', 'system:masters')
    cluster = {'server': world.base, 'certificate-authority': str(authority.directory / 'ca.crt')}
    config = {
        'apiVersion': 'v1',
        'kind': 'Config',
        'current-context': 'c',
        'clusters': [{'name': 'c', 'cluster': cluster}],
        'users': [{'name': 'u', 'user': {'client-certificate': str(cert), 'client-key': str(key)}}],
        'contexts': [{'name': 'c', 'context': {'cluster': 'c', 'user': 'u'}}],
    }
    path = tmp_path / 'kubeconfig'
    path.write_bytes(orjson.dumps(config))
    return Kubectl(tmp_path, path)


@pytest.fixture(scope='package')
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    with port_base() as base:
        made = LocalCluster(tmp_path_factory.mktemp('conformance') / 'cluster', base)
        made.settings['KNODE_SYNC_FREQUENCY_S'] = '1'
        if WITH_IMAGES:
            made.settings |= request.getfixturevalue('registry').as_mirror(IMAGES)
        made.up('--stores', '1', '--nodes', '1', *LOOPBACK)  # these tests dial pods and Services
        yield made
        made.down()
