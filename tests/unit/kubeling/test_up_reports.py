"""`up` does not wait for components that refuse their settings."""

import asyncio
import os

import pytest

from kubeling.cluster.lifecycle.readiness import ClusterError, Reports


@pytest.mark.parametrize('program', [b'', b'manager-1: '])
async def test_a_refused_flag_ends_the_wait_while_the_supervisor_runs(program):
    ours, theirs = os.pipe()
    reports = Reports(ours)
    async with asyncio.TaskGroup() as group, asyncio.timeout(20):
        group.create_task(reports.read())
        os.write(theirs, b'died manager-1 %b--scheduler-config x: No such file\n' % program)
        with pytest.raises(ClusterError):
            await reports.until_ready({'manager-1'}, 1)
        os.close(theirs)
    assert reports.trouble({'manager-1'}) == 'manager-1: --scheduler-config x: No such file'
