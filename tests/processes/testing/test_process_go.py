"""A Go program on the cluster's clock. Go has its own scheduler, and reads the clock without a C library."""

import pytest

from tests.support.kubectl import KUBECTL
from tests.support.testing.commands import lines

pytestmark = [pytest.mark.needs('linux'), pytest.mark.needs('kubectl')]


async def test_the_timeout_of_kubectl_ends_after_its_hour_and_not_before(cluster, tmp_path):
    command = [str(KUBECTL), f'--cache-dir={tmp_path}', 'wait', '--for=delete', 'namespace/default', '--timeout=1h']
    async with cluster.run(command, time='virtual', check=False) as process:
        await cluster.clock.advance('59m50s')
        assert lines(process) == []
        await cluster.clock.advance('20s')
        assert 'timed out waiting for the condition' in lines(process)[-1]
        assert await process.wait() == 1
    assert process.virtual
    assert process.limits == []


async def test_kubectl_logs_the_date_of_the_cluster(cluster):
    await cluster.clock.advance('50h')
    async with cluster.run(['env', 'TZ=UTC', str(KUBECTL), 'get', '--raw=/version', '-v=6'], time='virtual') as process:
        assert await process.wait() == 0
    assert lines(process)[0].startswith('I0103 02:00:')
