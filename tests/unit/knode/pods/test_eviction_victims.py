"""A shortage costs the pod that caused it, and no other. The pods are simulated, but their files are real."""

import asyncio
import errno
import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcore.tasks import start_detached, stop
from knode.node.config import NodeConfig
from knode.node.linux.userns import UserIdMode
from knode.node.thresholds import SignalLevel
from knode.pods.checkpoint import CHECKPOINT_FILE
from knode.pods.eviction.manager import EvictionManager
from knode.pods.stats.collector import StatsCollector
from knode.pods.volumes import overfull
from knode.runtime import disk
from knode.runtime.driver import Stats
from tests.support.knode.gaps import assert_reported
from tests.support.rig import VirtualNode

MI = 1 << 20
DISK_BYTES = 4 * MI
INODES = 200
THRESHOLDS = 'nodefs.available<2Mi,nodefs.inodesFree<100,pid.available<100'


class SmallNode(VirtualNode):
    """A node with the pods `db`, `filler` and `web`, on a small disk."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=root, eviction_hard=THRESHOLDS)
        self.collector = StatsCollector(config, self.env, lambda: [worker.state for worker in self.workers.values()])
        self.eviction = EvictionManager(
            config,
            self.env,
            self.workers.values,
            self.collector,
            metrics=self.host.metrics,
            set_conditions=lambda conditions: None,
            emit=lambda *words: None,
            free_images=lambda: asyncio.sleep(0, 0),
        )

    async def begin(self, notes: dict[str, str] | None = None, **empty_dir: str) -> Path:
        """Start the pods, and return the directory of `filler`. notes: what its container does."""
        self.create('db')
        filler = self.create('filler', notes, restartPolicy='Never', volumes=[{'name': 'v', 'emptyDir': empty_dir}])
        self.create('web')
        await asyncio.sleep(1)
        driver = self.drivers['process']
        driver.capabilities = replace(driver.capabilities, simulated=False)
        await self.collector.sample()
        return self.host.checkpoints.directory(filler['metadata']['uid'])

    async def evicted_within(self, seconds: float) -> list[str]:
        running = start_detached('eviction', self.eviction.run())
        await asyncio.sleep(seconds)
        await stop(running)
        return [name for _, name, reason, _ in self.events if reason == 'Evicted']


@pytest.fixture
def node(tmp_path, monkeypatch):
    def statvfs(_):
        size, inodes = disk.disk_usage(tmp_path)
        space = {'f_frsize': 1, 'f_blocks': DISK_BYTES, 'f_bavail': DISK_BYTES - size}
        return SimpleNamespace(**space, f_files=INODES, f_favail=INODES - inodes)

    monkeypatch.setattr('knode.pods.eviction.manager.os', SimpleNamespace(statvfs=statvfs))
    return SmallNode(tmp_path / 'node-1')


def write(path: Path, size: int) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(os.urandom(size))


@pytest.mark.parametrize('place', ['volumes/v/f', 'containers/c/.upper/f', 'containers/c/f', 'logs/c/0.log.1'])
@pytest.mark.parametrize(('files', 'size'), [(1, 3 * MI), (100, 0)], ids=['bytes', 'inodes'])
def test_a_full_disk_evicts_only_the_pod_that_filled_it(node, place, files, size):
    async def script():
        filler = await node.begin()
        for n in range(files):
            write(filler / f'{place}{n}', size)
        assert await node.evicted_within(120) == ['filler']

    node.run(script)


def test_no_pod_is_evicted_before_the_api_has_listed_it(node):
    async def script():
        write(await node.begin() / 'volumes/v/f', 3 * MI)
        for state in node.workers.states():
            state.unlisted = True
        assert await node.evicted_within(120) == []

    node.run(script)


def test_a_pod_that_fills_the_disk_over_its_own_limit_takes_no_other_with_it(node):
    async def script():
        write(await node.begin(sizeLimit='1Mi') / 'volumes/v/f', 3 * MI)
        assert await node.evicted_within(120) == ['filler']

    node.run(script)


def test_the_files_of_a_finished_pod_go_first_but_not_its_messages_nor_what_it_links_to(node, tmp_path):
    async def script():
        filler = await node.begin({'run-for': '2'})
        kept = [filler / 'logs/c/0.log', filler / 'containers/c/.termination-0', tmp_path / 'claim/data']
        for path in kept:
            write(path, 0)
        write(filler / 'volumes/v/f', 3 * MI)
        for link in ('volumes/v/link', 'containers/c/link'):
            (filler / link).symlink_to(tmp_path / 'claim')
        await asyncio.sleep(5)
        assert await node.evicted_within(120) == []
        assert [path for path in kept if not path.exists()] == []

    node.run(script)


def test_a_pod_is_evicted_although_its_checkpoint_does_not_fit_on_the_disk(node):
    async def script():
        filler = await node.begin()
        write(filler / 'volumes/v/f', 3 * MI)
        save = node.host.checkpoints.save

        async def save_if_there_is_room(checkpoint):
            if (filler / 'volumes/v/f').exists():
                raise OSError(errno.ENOSPC, 'No space left on device')
            await save(checkpoint)

        node.host.checkpoints.save = save_if_there_is_room
        assert await node.evicted_within(120) == ['filler']
        assert 'Evicted' in (filler / CHECKPOINT_FILE).read_text()

    node.run(script)


@pytest.mark.parametrize(
    ('ours', 'theirs', 'at_once', 'later'),
    [(0, 3, [], 3), (0.8, 1.4, [], 1), (1.4, 0.8, ['filler'], 1)],
    ids=['only theirs', 'theirs is larger', 'ours is larger'],
)
def test_another_node_of_the_machine_gets_time_to_evict_its_larger_pod(node, tmp_path, *, ours, theirs, at_once, later):
    async def script():
        write(await node.begin() / 'volumes/v/f', int(ours * MI))
        write(tmp_path / 'node-2/pods/other' / CHECKPOINT_FILE, int(theirs * MI))
        assert await node.evicted_within(25) == at_once
        assert len(await node.evicted_within(120)) == later

    node.run(script)


def test_a_lack_of_process_ids_evicts_the_pod_that_has_forked_since_the_last_sample(node, monkeypatch):
    async def script():
        filler = await node.begin()
        driver = node.drivers['process']

        def stats(handle):
            processes = 900 if handle.uid == filler.name else 1
            return {record.id: Stats(0, 0, processes) for record in driver.observe(handle)}

        def pids(_config):
            return {'pid.available': SignalLevel(50 if node.status('filler')['phase'] == 'Running' else 950, 1000)}

        monkeypatch.setattr(driver, 'stats', stats)
        monkeypatch.setattr('knode.pods.eviction.manager._pids', pids)
        assert await node.evicted_within(120) == ['filler']

    node.run(script)


@pytest.mark.parametrize('moment', ['while it runs', 'at its end'])
def test_the_shared_memory_of_a_traced_pod_is_measured(node, monkeypatch, moment):
    monkeypatch.setattr(overfull, 'SHM_BYTES', MI // 4)

    async def script():
        directory = await node.begin() / 'shm'
        node.workers.find('default', 'filler').state.shm_directory = directory
        driver = node.drivers['process']
        driver.capabilities = replace(driver.capabilities, ids=UserIdMode.TRACED)
        write(directory / 'f', MI // 2)
        assert_reported(node.gaps, '')
        if moment == 'at its end':
            node.delete('filler')
            await asyncio.sleep(5)
        else:
            assert await node.evicted_within(1) == []
        assert_reported(node.gaps, 'Pod default/filler: Its /dev/shm held more')

    node.run(script)
