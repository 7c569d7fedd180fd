"""Real programs read their limits from plain files where there are no control groups."""

import shutil
from pathlib import Path

import pytest

from tests.support.containers.limits import HEAP, READ
from tests.support.knode.runtime.limit_files import LIMITS, output


@pytest.mark.needs('userns')
async def test_a_container_without_control_groups_reads_its_limits(rig):
    assert await output(rig, await rig.open(), f'{READ} limits') == [f'{1 << 29} 150000']


@pytest.mark.needs('userns', 'cgroups-v1')
async def test_the_cpu_hierarchy_has_both_of_its_usual_names(rig):
    script = 'cd /sys/fs/cgroup; cat cpu/cpu.cfs_quota_us cpu,cpuacct/cpu.cfs_quota_us'
    assert await output(rig, await rig.open(), script) == ['150000', '150000']


@pytest.mark.needs('userns', 'java')
async def test_java_without_control_groups_takes_a_quarter_of_its_limit_as_its_heap(rig):
    [line] = await output(rig, await rig.open(), HEAP)
    assert int(line.split()[3]) == 128 << 20


@pytest.mark.needs('userns', 'java')
async def test_java_as_a_host_process_with_limits_can_ask_for_its_control_groups(rig, eventually):
    handle = await rig.open()
    record = await rig.start(handle, shutil.which('java'), '-XshowSettings:system', '-version', limits=LIMITS)
    await eventually(lambda: rig.record(handle, record.id).finished_ns)
    log = Path(record.log).read_text()
    assert 'Operating System Metrics' in log
    assert 'Exception' not in log
