"""Which image a name stands for, and which images the node lists."""

import asyncio
import dataclasses
import errno
import shutil
from unittest.mock import Mock

import pytest
from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from kcore.metrics import render
from kcore.sim import World as SimWorld
from knode.images.collector import GcPolicy, ImageCollector, excess
from knode.images.handlers import ImageHandlers
from knode.images.store import ImageStore
from knode.node.errors import ImageError, InvalidImageName
from knode.pods.metrics import KubeletMetrics
from kubeling.testing.world import InlineDisk


@pytest.fixture
def store(env, tmp_path):
    return ImageStore(env, tmp_path / 'images')


@pytest.mark.parametrize(
    ('reference', 'error'), [('venv:requirements.txt', InvalidImageName), ('venv:/no/such', ImageError)]
)
def test_a_missing_requirements_file_is_an_error(store, reference, error):
    with pytest.raises(error):
        store.find(reference)


@pytest.mark.parametrize('name', ['host:/bin/sh', 'py://a.b:main'])
@pytest.mark.parametrize('suffix', [':1.2.3', f':v1@sha256:{"a" * 64}'])
def test_the_tag_that_a_chart_appends_to_a_program_is_ignored(store, name, suffix):
    assert store.find(name + suffix).entrypoint == store.find(name).entrypoint


def test_the_catalogue_is_listed_by_its_well_known_image_names(store):
    names = {n for image in store.listed() for n in image['names']}
    assert {'busybox', 'docker.io/library/nginx:latest', 'agnhost'} <= names


# --- collecting what nobody uses

GIB = 1 << 30


@pytest.mark.parametrize(
    ('available', 'expected'),
    [(16 * GIB, 0), (15 * GIB, 5 * GIB), (5 * GIB, 15 * GIB), (0, 20 * GIB)],
    ids=['84 %', '85 %', '95 %', 'full'],
)
def test_images_are_removed_from_the_high_threshold_down_to_the_low_one(available, expected):
    assert excess(available, 100 * GIB, GcPolicy(85, 80, 120)) == expected
    assert excess(available, 100 * GIB, GcPolicy(100, 80, 120)) == 0


class Garbage:
    """An image collector in virtual time, with environments of 1 MiB each. `disk` is (available, capacity)."""

    def __init__(self, root, *names, maximum_age_s=0.0):
        self.world = SimWorld(1)
        self.env = dataclasses.replace(self.world.host('n').env, disk=InlineDisk())
        self.store = ImageStore(self.env, root)
        for name in names:
            (root / name).mkdir()
            (root / name / 'ready').touch()
            (root / name / 'data').write_bytes(b'x' * (1 << 20))
        self.in_use = set()
        self.said = []
        self.metrics = KubeletMetrics()
        self.collector = ImageCollector(
            self.env,
            self.store,
            GcPolicy(85, 80, 120, maximum_age_s),
            in_use=lambda: self.in_use,
            metrics=self.metrics,
            warn=lambda reason, text: self.said.append((reason, text)),
        )

    def full(self, missing):
        """Make the disk so full that `missing` bytes must be freed to reach the low threshold."""
        self.collector.disk = lambda root: (20 * GIB - missing, 100 * GIB)


def test_the_least_recently_used_images_are_removed_until_there_is_room(tmp_path):
    g = Garbage(tmp_path, 'a', 'b', 'c', 'd')

    async def script():
        assert set(g.store.environments.built()) == {'a', 'b', 'c', 'd'}
        g.in_use = {'venv://d'}
        for name in ('c', 'a', 'b'):
            await asyncio.sleep(10)
            g.store.touch(f'venv://{name}')
        await asyncio.sleep(125)
        assert await g.collector.free(1 << 20) >= 1 << 20

    g.world.run(script())
    assert set(g.store.environments.built()) == {'a', 'b', 'd'}
    assert 'kubelet_image_garbage_collected_total{reason="space"} 1.0' in render(g.metrics.registry).decode()


def test_a_recently_used_image_stays_and_the_node_reports_the_shortfall(tmp_path):
    g = Garbage(tmp_path, 'a', 'b')

    async def script():
        await g.collector.free(0)
        await asyncio.sleep(100)
        g.store.touch('venv://b')
        await asyncio.sleep(30)
        g.full(15 * GIB)
        await g.collector.look()

    g.world.run(script())
    assert set(g.store.environments.built()) == {'b'}
    [(reason, text)] = g.said
    assert reason == 'FreeDiskSpaceFailed'
    assert text.startswith(f'Failed to garbage collect required amount of images. Attempted to free {15 * GIB} bytes,')


def test_an_image_past_the_maximum_age_is_removed_although_there_is_room(tmp_path):
    g = Garbage(tmp_path, 'a', 'b', maximum_age_s=1000)
    g.full(-50 * GIB)
    left = []

    async def script():
        g.in_use = {'venv://b'}
        for pause in (999, 1, 1):
            await g.collector.look()
            left.append(set(g.store.environments.built()))
            await asyncio.sleep(pause)
        await g.collector.look()

    g.world.run(script())
    assert left == [{'a', 'b'}] * 3
    assert set(g.store.environments.built()) == {'b'}
    assert 'kubelet_image_garbage_collected_total{reason="age"} 1.0' in render(g.metrics.registry).decode()


def test_repeated_failures_of_image_collection_emit_their_own_event(tmp_path):
    g = Garbage(tmp_path, 'a')
    g.in_use = {'venv://a'}
    looks = []

    async def script():
        for disk in ((5, 100), (5, 100), (90, 100), (0, 0), (0, 0)):
            g.collector.disk = lambda root, disk=disk: tuple(n * GIB for n in disk)
            await g.collector.look()
            looks.append([reason for reason, _ in g.said])
            g.said.clear()

    g.world.run(script())
    assert looks == [
        ['FreeDiskSpaceFailed'],
        ['FreeDiskSpaceFailed', 'ImageGCFailed'],
        [],
        ['InvalidDiskCapacity'],
        ['InvalidDiskCapacity', 'ImageGCFailed'],
    ]


def test_an_image_that_cannot_be_removed_is_reported_and_retried_and_the_others_are_removed(tmp_path, monkeypatch):
    g = Garbage(tmp_path, 'a', 'b')
    rmtree = shutil.rmtree

    def fails(path, *rest):
        if path.name == 'a':
            raise PermissionError(errno.EACCES, 'Permission denied', str(path))
        rmtree(path, *rest)

    async def script():
        await g.collector.free(0)
        await asyncio.sleep(200)
        g.full(15 * GIB)
        await g.collector.look()
        await g.collector.look()
        monkeypatch.setattr('knode.images.environments.shutil.rmtree', rmtree)
        assert await g.collector.free() >= 1 << 20

    monkeypatch.setattr('knode.images.environments.shutil.rmtree', fails)
    g.world.run(script())
    [(reason, text)] = g.said
    assert reason == 'ImageGCFailed'
    assert text.endswith(f'with errors in image deletion: [venv://a: {tmp_path}/a: permission denied]')
    assert not list(tmp_path.iterdir())


def test_a_full_disk_without_collectable_images_emits_no_image_event(tmp_path):
    g = Garbage(tmp_path)
    g.full(20 * GIB)
    g.world.run(g.collector.look())
    assert g.said == []


def test_an_image_that_a_pod_takes_during_a_collection_stays(tmp_path):
    g = Garbage(tmp_path, 'a', 'b')
    remove = g.store.remove

    async def slowly(image):
        g.in_use = {'venv://b'}
        return await remove(image)

    async def script():
        await g.collector.free(0)
        await asyncio.sleep(200)
        await g.collector.free()

    g.store.remove = slowly
    g.world.run(script())
    assert set(g.store.environments.built()) == {'b'}


def test_no_image_is_collected_while_the_agent_does_not_know_its_pods(tmp_path):
    g = Garbage(tmp_path, 'a')

    async def script():
        await g.collector.free(0)
        await asyncio.sleep(200)
        g.in_use = None
        await g.collector.free()

    g.world.run(script())
    assert set(g.store.environments.built()) == {'a'}


@pytest.mark.parametrize(
    ('in_use', 'query', 'status', 'left'),
    [(set(), '', 200, []), (set(), '&dryRun', 200, ['a']), ({'venv://a'}, '', 409, ['a']), (None, '', 503, ['a'])],
)
def test_a_request_removes_only_an_image_that_is_known_to_be_unused(tmp_path, in_use, query, status, left):
    g = Garbage(tmp_path, 'a')
    g.store.registry = Mock(**{'records.all.return_value': (), 'place.hosted': None})
    [route] = [route for route in ImageHandlers(g.store, lambda: in_use).routes() if route.method == 'DELETE']

    async def script():
        try:
            response = await route.handler(make_mocked_request('DELETE', f'/images?image=venv://a{query}'))
        except web.HTTPError as refusal:
            response = refusal
        assert response.status == status

    g.world.run(script())
    assert list(g.store.environments.built()) == left


def test_a_node_that_refuses_programs_of_the_machine_builds_no_environment_on_request(tmp_path):
    g = Garbage(tmp_path, 'a')
    g.store.registry = Mock(**{'place.hosted': None})
    g.store.pull = Mock(side_effect=ImageError('no such name'))
    [route] = [route for route in ImageHandlers(g.store, set, 'ask the owner').routes() if route.path == '/images/pull']

    async def script():
        response = await route.handler(make_mocked_request('POST', '/images/pull?image=venv:/r.txt'))
        assert (response.status, response.text) == (400, 'image "venv:/r.txt" is refused: ask the owner')
        g.store.pull.assert_not_called()
        response = await route.handler(make_mocked_request('POST', '/images/pull?image=Bad'))
        assert (response.status, response.text) == (400, 'no such name')

    g.world.run(script())
