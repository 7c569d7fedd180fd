"""The pull cache saves downloads, and never changes what a pull gives."""

import asyncio
import itertools
import os
import shutil
import signal
import stat
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcore.env import Env
from knode.images.layers.lock import held
from knode.images.registry import cache
from knode.images.registry.keyring import Keyring, Login
from knode.images.registry.progress import Progress
from knode.node.errors import ImageError, RegistryRefused
from knode.node.linux.userns import UserIdMode
from tests.support.registry.content import Entry, digest_of
from tests.support.registry.node import Node
from tests.support.registry.server import RegistryServer

LAYER_BYTES = 50_000
ROOT = Path(__file__).parents[3]


@pytest.fixture
def folder(tmp_path):
    return tmp_path / 'home' / 'pulls'


@pytest.fixture
def pull(tmp_path, folder):
    """Pull with the empty store of a new cluster, and return the content of the image's file `a`."""
    numbers = itertools.count()

    async def pull(name, keyring=None, progress=None):
        async with Node(tmp_path / f'cluster-{next(numbers)}', UserIdMode.TRACED, pull_cache=folder) as node:
            return Path(node.files(await node.pull(name, keyring, progress))['a']).read_bytes()

    return pull


def publish(registry, data=b'one', tag='1'):
    image = registry.content.image('app', '', [[Entry('a', data)]])
    registry.content.index('app', tag, {'linux/amd64': image})
    return f'{registry.address}/app:{tag}'


def files(folder, kind):
    return sorted((folder / 'v1' / kind).iterdir())


async def test_further_clusters_download_nothing(served, pull):
    name = publish(served)
    assert await pull(name) == b'one'
    assert len(served.sent) == 4, 'the index, the manifest, the configuration and the layer'
    progress = Progress()
    assert await pull(name, progress=progress) == b'one'
    assert progress.done == progress.total > 0
    digest = digest_of(served.content.manifests['app', '1'][1])
    assert await pull(f'{served.address}/app@{digest}') == b'one'
    assert len(served.sent) == 4


async def test_clusters_that_start_at_once_fetch_each_manifest_once(served, pull):
    name = publish(served)
    assert await asyncio.gather(pull(name), pull(name), pull(name)) == [b'one'] * 3
    assert len([path for path in served.sent if '/manifests/' in path]) == 2


async def test_a_frozen_cluster_holds_up_no_other(served, pull, folder, monkeypatch):
    monkeypatch.setattr(cache, 'TURN_S', 0.05)
    digest = served.content.image('app', '1', [[Entry('a', b'one')]])['digest']
    (folder / 'v1').mkdir(parents=True)
    async with held(folder / 'v1' / 'lock', f'http://{served.address} {digest}'):
        assert await pull(f'{served.address}/app:1') == b'one'


async def test_a_moved_or_deleted_tag_is_noticed(served, pull):
    name = publish(served)
    assert await pull(name) == b'one'
    publish(served, b'two')
    assert await pull(name) == b'two'
    del served.content.manifests['app', '1']
    with pytest.raises(RegistryRefused, match='not found'):
        await pull(name)


@pytest.mark.parametrize('auth', ['basic', 'token'])
async def test_a_private_image_needs_its_login_each_time(served, pull, auth):
    served.manners.auth = auth
    served.manners.login = ('u', 'p')
    digest = served.content.image('app', '1', [[Entry('a', b'one')]])['digest']
    name = f'{served.address}/app:1'
    login = Keyring(((served.address, Login('u', 'p')),))
    assert await pull(name, login) == b'one'
    for target in (name, f'{name}@{digest}'):
        for keyring in (Keyring(), Keyring(((served.address, Login('u', 'wrong')),))):
            with pytest.raises(RegistryRefused, match='pull access denied'):
                await pull(target, keyring)
    assert await pull(name, login) == b'one'
    assert len(served.sent) == 3


@pytest.mark.parametrize('lost', [0, 1], ids=['configuration', 'layer'])
async def test_a_blob_that_the_registry_no_longer_serves_is_not_supplied(served, pull, lost):
    name = publish(served)
    assert await pull(name) == b'one'
    del served.content.blobs[[*served.content.blobs][lost]]
    with pytest.raises(RegistryRefused, match='not found'):
        await pull(name)


async def test_another_registry_on_the_same_port_gives_its_own_images(pull):
    with RegistryServer() as first:
        name = publish(first)
        assert await pull(name) == b'one'
    with RegistryServer(port=int(first.address.rpartition(':')[2])) as second:
        with pytest.raises(RegistryRefused, match='not found'):
            await pull(name)
        assert await pull(publish(second, b'two')) == b'two'


async def test_a_registry_that_refuses_head_is_asked_as_without_a_cache(served, pull):
    name = publish(served)
    assert await pull(name) == b'one'
    served.manners.answers = [(405, {})]
    assert await pull(name) == b'one'
    assert served.sent[4:] == ['/v2/app/manifests/1']


@pytest.mark.parametrize('damage', [lambda data: data[:-1], lambda data: bytes(len(data))], ids=['cut', 'zeroed'])
async def test_damaged_files_are_replaced(served, pull, folder, damage):
    name = publish(served)
    await pull(name)
    for file in (*files(folder, 'documents'), *files(folder, 'layers')):
        file.write_bytes(damage(file.read_bytes()))
    assert await pull(name) == b'one'
    assert await pull(name) == b'one'
    assert len(served.sent) == 8


async def test_a_layer_that_cannot_be_read_is_downloaded(served, pull, monkeypatch):
    name = publish(served)
    await pull(name)
    opened = cache._Folder.open

    def write_only(self, digest):
        return (self.path / digest.partition(':')[2]).open('ab') if self.path.name == 'layers' else opened(self, digest)

    monkeypatch.setattr(cache._Folder, 'open', write_only)
    assert await pull(name) == b'one'
    assert len(served.sent) == 5


async def test_a_wrong_download_is_not_kept(served, pull, folder):
    name = publish(served)
    layer, data = [*served.content.blobs.items()][1]
    served.content.blobs[layer] = bytes(len(data))
    with pytest.raises(ImageError, match=f'instead of {layer}'):
        await pull(name)
    assert not (folder / 'v1' / 'layers').exists()


KILLED_WHILE_WRITING = """
import asyncio, os, pathlib, shutil, signal, sys
from knode.node.linux.userns import UserIdMode
from tests.support.registry.node import Node

def copy_a_part(source, target, _):
    if target.seek(0, os.SEEK_END) > int(sys.argv[4]):
        os.kill(os.getpid(), signal.SIGKILL)
    target.seek(0)
    target.write(source.read())

async def main():
    async with Node(pathlib.Path(sys.argv[1]), UserIdMode.TRACED, pull_cache=pathlib.Path(sys.argv[2])) as node:
        await node.pull(sys.argv[3])

shutil.copyfileobj = copy_a_part
asyncio.run(main())
"""


@pytest.mark.parametrize('above_bytes', [0, LAYER_BYTES], ids=['manifest', 'layer'])
async def test_a_killed_writer_leaves_a_cache_that_works(served, pull, folder, monkeypatch, above_bytes):
    monkeypatch.setattr(cache, 'TURN_S', 1000)
    data = os.urandom(LAYER_BYTES)
    name = publish(served, data)
    arguments = (folder.with_name('killed'), folder, name, str(above_bytes))
    writer = await asyncio.create_subprocess_exec(sys.executable, '-c', KILLED_WHILE_WRITING, *arguments, cwd=ROOT)
    assert await writer.wait() == -signal.SIGKILL
    assert len([*folder.rglob('*.draft')]) == 1
    assert await pull(name) == data
    served.sent.clear()
    assert await pull(name) == data
    assert served.sent == []


async def test_the_cache_may_be_deleted_during_a_pull(served, pull, folder):
    served.serving_blob = lambda _: shutil.rmtree(folder, ignore_errors=True)
    assert await pull(publish(served)) == b'one'


async def test_a_cache_that_cannot_be_made_is_left_out(served, pull, folder):
    folder.parent.write_text('no directory')
    assert await pull(publish(served)) == b'one'


async def test_the_layers_that_were_unused_for_longest_go_first(served, pull, folder, monkeypatch):
    monkeypatch.setattr(cache, 'LAYERS_BYTES_MAX', int(2.5 * LAYER_BYTES))
    first, second, third = (publish(served, os.urandom(LAYER_BYTES), tag) for tag in '123')
    await pull(first)
    killed_writers = folder / 'v1' / 'layers' / f'{"0" * 64}.abc.draft'
    killed_writers.write_bytes(bytes(LAYER_BYTES))
    strangers = folder / 'v1' / 'layers' / 'notes.txt'
    strangers.write_bytes(bytes(LAYER_BYTES))
    for file in (killed_writers, strangers):
        os.utime(file, (0, 0))
    for name in (second, first, third):
        await pull(name)
    assert len(files(folder, 'layers')) == 3
    assert strangers.exists()
    served.sent.clear()
    await pull(first)
    assert served.sent == []
    await pull(second)
    assert [path.split('/')[3] for path in served.sent] == ['blobs']


async def test_a_nearly_full_disk_gets_no_layers(served, pull, folder, monkeypatch):
    monkeypatch.setattr(shutil, 'disk_usage', lambda _: SimpleNamespace(free=2 * LAYER_BYTES))
    data = os.urandom(LAYER_BYTES)
    assert await pull(publish(served, data)) == data
    assert files(folder, 'layers') == []


async def test_only_the_user_can_read_the_cache(served, pull, folder):
    (folder / 'v1').mkdir(parents=True)
    (folder / 'v1').chmod(0o755)
    await pull(publish(served))
    assert {stat.S_IMODE(path.stat().st_mode) for path in folder.rglob('*')} == {0o600, 0o700}


@pytest.mark.needs('root')
def test_root_leaves_another_users_home_alone(folder):
    folder.parent.mkdir()
    os.chown(folder.parent, 1000, 1000)
    assert cache.PullCache.open(Env.real(), folder) is None
    assert not folder.exists()
