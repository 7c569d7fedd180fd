"""Programs in other processes beside a test cluster: operators and kustomize."""

import asyncio
import sys

import pytest

from kubeling.testing import CommandFailed, UsageError
from tests.support.testing.objects import obj, pod


async def test_a_program_may_wait_for_the_cluster(shared_cluster):
    await shared_cluster.apply(pod('p', ready_after='0.3'))
    assert 'condition met' in await shared_cluster.kubectl('wait', '--for=condition=Ready', 'pod/p')


async def test_a_failed_wait_shows_the_output_of_a_command_and_names_as_pod_if_it_lacks_an_account(cluster):
    script = 'echo Service host/port is not set.; exec sleep 600'
    async with cluster.run(['sh', '-c', script], time='virtual') as process:
        await cluster.eventually(lambda: process.log)
        with pytest.raises(AssertionError, match=r"(?s)printed last:.*  Service host/port is not set\.\n.*as_pod='"):
            await cluster.eventually(lambda: False, within=0.1)


async def fails_later():
    await asyncio.sleep(10)
    raise ZeroDivisionError


@pytest.mark.parametrize(
    ('operator', 'error'),
    [
        (fails_later, ZeroDivisionError),
        (lambda stop: 1 / 0, ZeroDivisionError),
        ([sys.executable, '-c', 'exit(3)'], CommandFailed),
        (lambda api: None, UsageError),
        ('./manager', UsageError),
    ],
)
async def test_the_error_of_an_operator_ends_the_wait(shared_cluster, operator, error):
    with pytest.raises(error):
        async with shared_cluster.run(operator):
            await shared_cluster.eventually('cm/nothing')


@pytest.mark.needs('kubectl')
async def test_apply_builds_a_kustomization(shared_cluster, tmp_path, monkeypatch):
    base = tmp_path / 'base'
    base.mkdir()
    (base / 'kustomization.yaml').write_text('{namePrefix: my-, resources: [a.yaml]}')
    with pytest.raises(UsageError, match=r'kubectl kustomize .*a\.yaml'):
        await shared_cluster.apply(base)
    (base / 'a.yaml').write_text(str(obj('ConfigMap', 'a')))
    assert [made['metadata']['name'] for made in await shared_cluster.apply(base)] == ['my-a']
    with pytest.raises(UsageError, match=f'such as {base}'):
        await shared_cluster.apply(tmp_path)
    monkeypatch.setenv('PATH', '')
    with pytest.raises(UsageError, match='needs kubectl'):
        await shared_cluster.apply(base / 'kustomization.yaml')
