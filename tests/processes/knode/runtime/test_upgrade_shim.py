"""Pods whose shims run the program of commit 7cb9d41, under today's driver."""

from __future__ import annotations

import tarfile
from pathlib import Path

import pytest

from knode.pods.execute import capture
from knode.runtime import zygote
from knode.runtime.driver import Handle, Mount
from knode.runtime.process import ProcessDriver
from tests.support.knode.fixtures import Rig
from tests.support.paths import TESTS

PROGRAM = TESTS / 'golden' / 'node-7cb9d41' / 'shim.tar.xz'


@pytest.fixture
async def old(env, tmp_path, monkeypatch):
    """A rig whose zygote is the old program."""
    with tarfile.open(PROGRAM) as archive:
        archive.extraction_filter = getattr(tarfile, 'data_filter', None)  # Python 3.11.2 has none
        archive.extractall(tmp_path / 'old')
    monkeypatch.setattr(zygote, 'SHIM_MAIN', tmp_path / 'old' / 'knode' / 'runtime' / 'shim' / '__main__.py')
    rig = Rig(env, ProcessDriver(env), tmp_path)
    yield rig
    await rig.driver.close()


async def test_a_new_agent_takes_over_a_running_pod(old, env, monkeypatch, tmp_path, eventually):
    handle = await old.open()
    assert old.driver._pods['u1'].protocol == 1
    first = await old.start(handle, 'sleep', '1000', name='a')
    await old.driver.close()

    monkeypatch.undo()
    new = Rig(env, ProcessDriver(env), tmp_path)
    new.serial = old.serial
    await new.driver.prepare()
    assert await new.driver.recover(Handle.from_json(handle.to_json()), new.changed)
    assert new.record(handle, first.id).running
    assert await capture(new.driver, handle, first, ['sh', '-c', 'echo $PPID']) == (0, f'{handle.pid}\n')

    (tmp_path / 'data').mkdir()
    (tmp_path / 'data' / 'key').write_text('value')
    mounts = (Mount(str(tmp_path / 'data'), '/kubeling-data'),) if new.driver.capabilities.isolates_fs else ()
    second = await new.start(handle, 'sleep', '1000', name='b', mounts=mounts, staging=str(tmp_path / 'staging'))
    assert second.running, second.message
    path = '/kubeling-data/key' if mounts else str(tmp_path / 'data' / 'key')
    assert await capture(new.driver, handle, second, ['cat', path]) == (0, 'value')
    assert {s.processes for s in new.driver.stats(handle).values()} == {1}
    await new.driver.stop(handle, first.id, grace_s=5)
    await eventually(lambda: new.record(handle, first.id).finished_ns)
    assert new.record(handle, first.id).exit_code == 143
    await new.driver.remove(handle)
    await eventually(lambda: not Path(f'/proc/{second.pid}').exists())
    await new.driver.close()
