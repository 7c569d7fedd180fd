"""A node sends and copies the volumes of a store from one moment, and says so if it could not."""

import asyncio
import io
import os
import signal
import subprocess

import pytest

from kcore.env import Env
from knode.localvolumes import archive, roots
from knode.localvolumes.cloning import create_from_one_moment
from knode.localvolumes.export import Export
from knode.localvolumes.pause import RECORD
from knode.localvolumes.pauser import Pauser
from knode.localvolumes.store import VolumeStore, stream_operation
from tests.lab.waiting import until, until_sync
from tests.support.pods import pod_directory


class Unpacker:
    """Receives an export into a directory."""

    def __init__(self, folder):
        self.folder = folder
        self.outcomes = {}

    async def stream(self, name, call):
        received = io.BytesIO()

        async def receive(data):
            received.write(data)

        result = await stream_operation(call, nothing(), receive=receive)
        if 'error' not in result:
            archive.unpack(io.BytesIO(received.getvalue()), str(self.folder / name))
        return result

    async def finish(self, name, outcome):
        self.outcomes[name] = outcome


async def nothing():
    for data in ():
        yield data


@pytest.fixture
def store(tmp_path):
    """A store whose second agent has a pod that appends to the volumes `a` and `b` in turn."""
    store = VolumeStore(tmp_path / 'store')
    for name in 'ab':
        os.makedirs(store.data(name))
    for name in ('node-1', 'node-2'):
        (tmp_path / name).mkdir()
        store.add_agent(name, tmp_path / name)
    script = '(while echo >>a/data/n; do echo >>b/data/n; done) & wait'
    with subprocess.Popen(['sh', '-c', script], cwd=store.root, start_new_session=True) as shim:
        pod_directory(tmp_path / 'node-2', shim.pid, store.data('a'), store.data('b'))
        until_sync((store.root / 'b/data/n').exists)
        yield store
        os.killpg(shim.pid, signal.SIGKILL)


async def test_busy_volumes_are_from_one_moment_and_their_pod_goes_on(store, tmp_path):
    await Export(store, got := Unpacker(tmp_path), Env.real(), pause_max_s=100).run(['a', 'gone', 'b'])
    assert 'No such file' in got.outcomes.pop('gone')['error']
    assert got.outcomes == {'a': {'torn': False}, 'b': {'torn': False}}
    first, second = ((tmp_path / name / 'n').stat().st_size for name in 'ab')
    assert first - second in (0, 1)
    until_sync(lambda: (store.root / 'b/data/n').stat().st_size > first)
    assert not list(store.root.glob('.scratch/*'))


async def test_the_pods_go_on_at_the_limit_and_the_volume_is_reported_as_torn(store, tmp_path):
    class Slow(Unpacker):
        async def stream(self, name, call):
            size = (store.root / 'a/data/n').stat().st_size
            await asyncio.to_thread(until_sync, lambda: (store.root / 'a/data/n').stat().st_size > size + 1)
            return await super().stream(name, call)

    class Full(Export):
        async def _copy(self, before, scratch):
            return {}

    await Full(store, got := Slow(tmp_path), Env.real(), pause_max_s=0.001).run(['a'])
    assert got.outcomes['a']['torn']
    assert 'went on after 0.001 s' in got.outcomes['a']['why']


async def test_a_clone_of_a_busy_volume_is_from_one_moment_and_its_pod_goes_on(store):
    for number in range(500):  # the pod would write while these are copied
        (store.root / f'a/data/{number}').touch()
    pauser = Pauser(store, ['a'], Env.real(), limit_s=100)
    status = await create_from_one_moment(('create', store.home('clone'), 1, store.home('a')), pauser)
    assert not status.keys() & {'torn', 'error'}, status
    assert os.listdir(store.home('clone')) == ['data']
    size = (store.root / 'clone/data/n').stat().st_size
    until_sync(lambda: (store.root / 'a/data/n').stat().st_size > size)


async def test_pods_that_went_on_at_the_limit_are_not_paused_for_the_next_attempt(store, tmp_path):
    record = tmp_path / 'node-2' / RECORD
    pauser = Pauser(store, ['a'], Env.real(), limit_s=0.001)
    async with pauser.paused():
        assert record.exists()
        await until(lambda: pauser.failure)
    async with pauser.paused():
        assert not record.exists()


async def test_a_busy_hand_made_volume_is_from_one_moment(tmp_path):
    store = VolumeStore(tmp_path / 'store')
    store.open('id')
    data = tmp_path / 'node-2/root/mnt/data'
    data.mkdir(parents=True)
    (data.parent / 'of-a-pod').touch()
    store.add_agent('node-1', tmp_path / 'node-1')
    selection = roots.Selection(str(tmp_path), roots.find(str(tmp_path), ['node-2'], ['/mnt/data'])['found'])
    script = '(while echo >>a; do echo >>b; done) & wait'
    with subprocess.Popen(['sh', '-c', script], cwd=data, start_new_session=True) as shim:
        try:
            pod_directory(tmp_path / 'node-1', shim.pid, str(data))
            until_sync((data / 'b').exists)
            await Export(store, got := Unpacker(tmp_path), Env.real(), pause_max_s=100).run([], selection)
        finally:
            os.killpg(shim.pid, signal.SIGKILL)
    assert got.outcomes == {roots.NAME: {'torn': False, 'paths': {'node-2': ['/mnt/data']}}}
    first, second = sorted(tmp_path.glob(f'{roots.NAME}/node-2/root/mnt/*/*'))
    assert first.stat().st_size - second.stat().st_size in (0, 1)
    assert os.listdir(first.parent.parent) == ['data']
