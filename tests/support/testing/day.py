"""A day of cluster life. `python -m tests.support.testing.day SEED` prints all that happened."""

import sys

from kclient.informer import Informer
from kcore import tasks
from kcore.meta.gvk import EVENTS
from kubeling.testing import Cluster, run
from tests.support.testing.objects import AUTOSCALER, REQUESTS, cronjob, deployment, set_load


async def day(seed: int) -> list[str]:
    async with Cluster(nodes=3, seed=seed) as cluster:
        seen = []
        events = Informer(cluster.client, EVENTS)
        events.on_change(lambda _, e: e and seen.append(f'{e["involvedObject"]} {e["reason"]} {e["message"]}'))
        watching = tasks.start_detached('events', events.run())
        cluster.faults.add(verb=['update', 'patch'], resource='deployments*', status=409, probability=0.2)
        await cluster.apply(deployment(2, REQUESTS, cpu='200m'), AUTOSCALER, cronjob('0 */6 * * *'))
        await cluster.clock.advance('7h')
        await cluster.patch('deploy/web', {'spec': {'template': {'metadata': {'labels': {'version': '2'}}}}})
        await cluster.clock.advance('4h')
        cluster.nodes['node-1'].crash()
        await cluster.clock.advance('2h')
        await set_load(cluster, '1m')
        cluster.nodes['node-1'].restart()
        await cluster.clock.advance('11h1m')
        await tasks.stop(watching)
        return [*(f'{w.time} {w.verb} {w.object} {w.resource_version}' for w in cluster.writes), *seen]


if __name__ == '__main__':
    print('\n'.join(run(day(int(sys.argv[1])))))
