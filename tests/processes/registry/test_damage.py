"""Damaged files in the store of images: a container gets the right files, or none."""

import asyncio
import errno
import json
import random
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from kcore.env import Env
from kcore.statefile import write_state
from knode import migrations
from knode.images.collector import GcPolicy, ImageCollector
from knode.images.layers import unpacker
from knode.images.store import ImageStore
from knode.node.config import NodeConfig
from knode.node.linux import userns
from knode.pods.metrics import KubeletMetrics
from tests.support.damage import DAY_S, YEAR_S, WrongClock, flip_bit
from tests.support.registry.content import Entry
from tests.support.registry.images import open_images, pull  # noqa: F401 — fixture

pytestmark = pytest.mark.needs('userns')
# ruff: noqa: F811

FILES = {'base': b'the lower layer', 'own': b'the upper layer'}


async def files_of_a_container(images, name: str) -> dict[str, bytes]:
    """Resolve an image as the agent does to start a container, and return its files."""
    store = ImageStore(images.records.env, images.place.root, registry=images, sources=('registry',))
    await store.verify(name)
    image = store.find(name) or await store.pull(name).task
    assert image.cmd == ('right',)
    return {file.name: file.read_bytes() for layer in image.layers for file in Path(layer).iterdir()}


@pytest.fixture
async def stored(open_images, served):
    served.content.image('app', '1', [[Entry(*item)] for item in FILES.items()], config={'Cmd': ['right']})
    await pull(await open_images(), served, 'app:1')
    return f'{served.address}/app:1'


@pytest.mark.parametrize('seed', [0, 1])
@pytest.mark.repetition('seed')
async def test_an_image_with_a_flipped_bit_in_any_file_is_pulled_again(open_images, stored, tmp_path, seed):
    rng = random.Random(seed)
    for pattern in ('layers-*/*/fs/base', 'layers-*/*/fs/own', 'layers-*/*/layer.json', 'nodes/a/*.json'):
        flip_bit(rng.choice(sorted(p for p in (tmp_path / 'layers').glob(pattern) if 'damaged-' not in str(p))), rng)
        assert await files_of_a_container(await open_images(), stored) == FILES


async def test_the_layers_of_an_image_with_a_damaged_record_stay_while_a_pod_uses_it(open_images, stored, tmp_path):
    env = Env.real()
    image = ImageStore(env, tmp_path, registry=await open_images()).find(stored)
    next((tmp_path / 'layers').glob('nodes/a/*.json')).write_bytes(b'damaged')
    for in_use, stay in ((None, True), ({image.id}, True), (set(), False)):  # each is the view of a new agent
        store = ImageStore(env, tmp_path, registry=await open_images())
        policy = GcPolicy(85, 80, 0.0)
        await ImageCollector(env, store, policy, in_use=lambda i=in_use: i, metrics=KubeletMetrics(), warn=print).free()
        assert [Path(layer).exists() for layer in image.layers] == [stay, stay]


@pytest.fixture
def migrate(stored, tmp_path):
    """Removes all checksums from the store, and returns what an agent does about that at its start."""
    for file in (tmp_path / 'layers').rglob('*.json'):
        file.write_text(json.dumps({k: v for k, v in json.loads(file.read_text()).items() if 'checksum' not in k}))
    config = NodeConfig(name='a', data_dir=tmp_path, kubeconfig=tmp_path / 'unused')
    return lambda: migrations.add_checksums(config, Env.real(), userns.in_use())


def checked_layers(tmp_path) -> list[bool]:
    return sorted('checksum' in json.loads(file.read_text()) for file in (tmp_path / 'layers').rglob('layer.json'))


async def test_layers_without_checksums_serve_on_a_full_disk_and_are_read_until_they_have_one(
    open_images, stored, served, migrate, tmp_path, *, monkeypatch
):
    def fill_the_disk(*arguments):
        write_state(*arguments)
        patch.setattr(migrations, 'write_state', Mock(side_effect=OSError(errno.ENOSPC, 'No space left on device')))

    asked = len(served.requests)
    with monkeypatch.context() as patch:
        patch.setattr(migrations, 'write_state', fill_the_disk)
        await migrate()
    assert await files_of_a_container(await open_images(), stored) == FILES
    assert (checked_layers(tmp_path), len(served.requests)) == ([False, True], asked)
    call = AsyncMock(wraps=unpacker.call)
    monkeypatch.setattr(unpacker, 'call', call)
    await asyncio.gather(migrate(), migrate())  # two agents share the store
    await migrate()
    assert (checked_layers(tmp_path), call.await_count) == ([True, True], 1)


async def test_an_older_releases_image_is_used_and_guarded_from_then_on(open_images, stored, served, migrate, tmp_path):
    asked = len(served.requests)
    await migrate()
    assert await files_of_a_container(await open_images(), stored) == FILES
    assert len(served.requests) == asked
    next((tmp_path / 'layers').rglob('base')).chmod(0o4777)
    images = await open_images()
    damage = await ImageStore(images.records.env, tmp_path, registry=images).verify(stored)
    assert damage == f'The files of image "{stored}" on this node were damaged. It is pulled again'


async def test_an_unused_image_does_not_expire_because_the_clock_is_corrected(open_images, stored, tmp_path):
    clock = WrongClock(Env.real().clock, -YEAR_S)
    env = replace(Env.real(), clock=clock)
    store = ImageStore(env, tmp_path, registry=await open_images())
    policy = GcPolicy(100, 80, 0.0, DAY_S)
    collector = ImageCollector(env, store, policy, in_use=set, metrics=KubeletMetrics(), warn=print)
    for clock.error_s, clock.passed_s, kept in ((-YEAR_S, 0, 1), (0, 0, 1), (0, 2 * DAY_S, 0)):
        await collector.free(0)
        assert len(store.kept()) == kept
