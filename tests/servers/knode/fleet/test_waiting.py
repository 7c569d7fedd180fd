"""Which containers of a simulated pod wait for a missing object."""

from kcore.meta.gvk import SECRETS
from tests.support.knode.fleet.simulator import with_fleet


@with_fleet(nodes=1)
async def test_only_the_container_that_needs_a_missing_secret_waits_for_it(fleet):
    needy = {'name': 'needy', 'image': 'busybox', 'envFrom': [{'secretRef': {'name': 's'}}]}
    await fleet.run('p', containers=[needy, {'name': 'free', 'image': 'busybox'}])
    assert await fleet.shown(2) == {'p': '1/2 CreateContainerConfigError 0'}
    statuses = (await fleet.pods())['p']['status']['containerStatuses']
    assert {one['name']: one['state'].get('waiting', {}).get('message') for one in statuses} == {
        'needy': 'secret "s" not found',
        'free': None,
    }
    await fleet.api.create(SECRETS, {'metadata': {'name': 's', 'namespace': 'default'}})
    assert await fleet.shown(11) == {'p': '2/2 Running 0'}
