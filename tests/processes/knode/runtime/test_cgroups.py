"""A pod in a real control group of this machine."""

import os
import sys
from pathlib import Path

import pytest

from knode.node.hierarchies import Hierarchies
from knode.runtime.cgroups import Cgroups
from knode.runtime.driver import Limits
from knode.runtime.process import ProcessDriver

FORKS = """
import os, time
for _ in range(10):
    try:
        if os.fork() == 0:
            break
    except BlockingIOError:
        break
time.sleep(1000)
"""
PIDS = Path('/sys/fs/cgroup/pids')


@pytest.mark.needs('root', 'cgroups-v1')
async def test_a_pods_processes_are_counted_by_the_kernel(rig, env, eventually):
    """This uses only the pids hierarchy: a memory group could take the test out of the limits that it runs under."""
    root = PIDS / f'kubeling-test-{os.getpid()}'
    groups = Cgroups(env, Hierarchies(False, {'pids': root}))
    await rig.driver.close()
    rig.driver = ProcessDriver(env, groups)
    try:
        handle = await rig.open()
        r = await rig.start(handle, sys.executable, '-c', FORKS, limits=Limits(pod_pids=5))
        group = root / 'podu1' / r.id
        await eventually(lambda: int((group.parent / 'pids.current').read_text()) == 5)
        assert str(r.pid) in (group / 'cgroup.procs').read_text().split()

        await rig.driver.remove(handle)
        rig.driver.forget(handle)
        assert not group.parent.exists()
    finally:
        for pod in list(rig.driver._pods.values()):
            await rig.driver.remove(pod.handle)
        await rig.driver.close()
        groups.sweep()
        root.rmdir()
