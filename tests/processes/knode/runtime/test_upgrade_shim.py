"""Pods whose shims run the program of commit 7cb9d41, under today's driver."""

import contextlib
import os
import signal
import tarfile

import pytest

from knode.node.errors import RunError, ShimError
from knode.pods.execute import capture
from knode.runtime import zygote
from knode.runtime.driver import ContainerSpec
from knode.runtime.process import ProcessDriver
from knode.runtime.shim.liveness import is_running
from tests.support.knode.fixtures import Rig, processes_below
from tests.support.paths import TESTS

PROGRAM = TESTS / 'golden' / 'node-7cb9d41' / 'shim.tar.xz'


@pytest.fixture
async def old(env, tmp_path, monkeypatch):
    """A rig whose zygote is the old program."""
    with tarfile.open(PROGRAM) as archive:
        archive.extractall(tmp_path / 'old')
    monkeypatch.setattr(zygote, 'SHIM_MAIN', tmp_path / 'old' / 'knode' / 'runtime' / 'shim' / '__main__.py')
    rig = Rig(env, ProcessDriver(env), tmp_path)
    yield rig
    for pid in processes_below(tmp_path):  # a failed test leaves the shim
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    await rig.driver.close()


async def test_a_pod_with_a_shim_of_protocol_1_runs_on_and_can_be_stopped_but_gets_no_new_process(
    old, env, monkeypatch, tmp_path, eventually
):
    handle = await old.open()
    spec = ContainerSpec('a0', 'a', 0, ['sleep', '1000'], {'PATH': os.defpath}, '/', str(tmp_path / 'a.log'))
    await old.driver._pods['u1'].shim().call('start', spec=spec.to_json() | {'cgroups': [], 'hostname': ''})
    await old.driver.close()

    monkeypatch.undo()
    new = Rig(env, ProcessDriver(env), tmp_path)
    await new.driver.prepare()
    assert await new.driver.recover(handle, new.changed)
    first = new.record(handle, 'a0')
    with pytest.raises(ShimError, match='replace the pod'):
        await capture(new.driver, handle, first, ['true'])
    with pytest.raises(RunError, match='replace the pod'):
        await new.start(handle, 'sleep', '1000', name='b')
    assert [(record.id, record.running) for record in new.driver.observe(handle)] == [('a0', True)]
    assert {s.processes for s in new.driver.stats(handle).values()} == {1}
    await new.driver.stop(handle, first.id, grace_s=5)
    await eventually(lambda: new.record(handle, first.id).finished_ns)
    assert new.record(handle, first.id).exit_code == 143
    await new.driver.remove(handle)
    await eventually(lambda: not is_running(handle.pid, handle.start_ticks, handle.directory))
    await new.driver.close()
