"""Pulls by a node's whole image store: from names below `.localhost`, and through the pull cache."""

import pytest

from kcore.env import Env
from knode.images.settings import open_images
from knode.node.config import NodeConfig
from tests.support.registry.content import Entry

pytestmark = pytest.mark.needs('userns')


async def pull(folder, name, **settings):
    images = open_images(NodeConfig(name='n', kubeconfig='/dev/null', data_dir=folder, **settings), Env.real())
    try:
        await images.prepare()
        return await images.pull(name).task
    finally:
        await images.close()


@pytest.mark.parametrize('sources', [('registry',), ('registry', 'catalogue')])
async def test_a_name_below_localhost_needs_no_resolver_no_tls_and_no_proxy(served, tmp_path, monkeypatch, sources):
    for variable in ('HTTP_PROXY', 'HTTPS_PROXY'):
        monkeypatch.setenv(variable, 'http://127.0.0.1:1')
    served.content.image('busybox', '1', [[Entry('a', b'one')]], config={'Cmd': ['mine']})
    host = served.address.replace('127.0.0.1', 'k3d.registry.localhost')
    assert (await pull(tmp_path, f'{host}/busybox:1', image_sources=sources)).cmd == ('mine',)
    assert {headers['Host'] for _, headers in served.requests} == {host}


@pytest.mark.parametrize(('cache', 'downloads'), [('pulls', 3), ('', 6)])
async def test_nodes_share_their_downloads_if_they_name_one_cache(served, tmp_path, cache, downloads):
    served.content.image('app', '1', [[Entry('a', b'one')]])
    for node in ('one', 'two'):
        await pull(tmp_path / node, f'{served.address}/app:1', pull_cache=cache and str(tmp_path / cache))
    assert len(served.sent) == downloads
