from pathlib import Path

import janitor
import pytest

pytestmark = pytest.mark.kubeling(patch_time=True)  # the janitor's datetime.now() follows the cluster


def preview(name, hours):
    return {'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': name, 'labels': {janitor.TTL: hours}}}


def running(cluster):
    return cluster.run(janitor.main, service_account='janitor')


@pytest.fixture(autouse=True)
async def installed(cluster):
    await cluster.apply(Path(__file__).with_name('deploy'), preview('pr-1', '24'))


async def test_a_namespace_lives_for_a_day_at_two_requests_an_hour(cluster):
    async with running(cluster):
        with cluster.budget(48):
            await cluster.never('namespace/pr-1', 'Terminating', within='23h59m')
        await cluster.eventually('namespace/pr-1', 'deleted', within='35m')


async def test_only_the_extension_saves_a_namespace(cluster):
    await cluster.clock.advance('23h')
    async with running(cluster), cluster.fork() as unextended, running(unextended):
        await cluster.apply(preview('pr-1', '48'))
        await unextended.eventually('namespace/pr-1', 'deleted', within='2h')
        await cluster.never('namespace/pr-1', 'deleted', within='2h')


async def test_an_extension_wins_against_a_slow_deletion(cluster):
    await cluster.clock.advance('24h')
    slow = cluster.faults.add(verb='delete', resource='namespaces', delay='3s')
    async with running(cluster):
        await cluster.eventually(lambda: slow.injected)
        await cluster.apply(preview('pr-1', '48'))
        await cluster.never('namespace/pr-1', 'Terminating', within='1h')


async def test_bad_labels_and_api_errors_do_not_stop_the_sweep(cluster):
    await cluster.apply(preview('a-typo', 'soon'), preview('b-stuck', '0'), preview('c-due', '0'))
    cluster.faults.add(verb='list', user_agent='kr8s', status=503, count=1)
    cluster.faults.add(verb='delete', name='b-stuck', status=500)
    async with running(cluster):
        await cluster.eventually('namespace/c-due', 'deleted', within='35m')
    assert (await cluster.get('namespace/a-typo'))['status']['phase'] == 'Active'
