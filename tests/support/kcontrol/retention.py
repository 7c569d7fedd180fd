"""A program that creates and deletes three batches of workloads, and writes what the manager keeps to a JSON file."""

import asyncio
import gc
import json
import sys
from collections import Counter, deque
from pathlib import Path

from kcontrol.controllers.gc import reconcile as collector
from kcontrol.kinds import JOBS, STATEFULSETS
from kcontrol.scheduler import cycle
from kcore.meta.gvk import DEPLOYMENTS, SERVICES
from tests.lab.localcluster import workload
from tests.support.knode.fleet.simulator import with_fleet

CONTAINERS = (dict, list, set, deque)
FORGETTING_S = 900.0
"""Longer than any back-off, expectation or deadline that may still name a deleted object."""


def entries(value, depth=3):
    """The number of entries in nested containers. An API object counts as one."""
    if not depth or not isinstance(value, CONTAINERS) or (isinstance(value, dict) and 'metadata' in value):
        return 0
    inner = value.values() if isinstance(value, dict) else value
    return len(value) + sum(entries(one, depth - 1) for one in inner)


def census():
    """The instances of each class of the manager and its client, and the entries in each of their attributes."""
    gc.collect()
    found = Counter()
    for obj in gc.get_objects():
        kind = type(obj)
        if str(kind.__module__).startswith(('kcontrol.', 'kclient.')):
            found[kind.__qualname__] += 1
            slots = [name for base in kind.__mro__ for name in getattr(base, '__slots__', ())]
            for name in (*getattr(obj, '__dict__', ()), *slots):
                found[f'{kind.__qualname__}.{name}'] += entries(getattr(obj, name, None))
    return found


async def live_and_end(api, name, propagation):
    """Create workloads of a new name, roll them out, and delete them."""
    job = workload(f'job-{name}', script={'run-for': '3'}, completions=2, parallelism=2, manualSelector=True)
    job['spec']['template']['spec']['restartPolicy'] = 'Never'
    deployment = workload(f'web-{name}', replicas=2)
    service = {
        'metadata': deployment['metadata'],
        'spec': {'selector': {'app': f'web-{name}'}, 'ports': [{'port': 80}]},
    }
    created = {JOBS: job, DEPLOYMENTS: deployment, STATEFULSETS: workload(f'db-{name}', replicas=2), SERVICES: service}
    for resource, obj in created.items():
        await api.create(resource, obj)
    await asyncio.sleep(10)
    rollout = {'spec': {'template': {'spec': {'containers': [{'name': 'main', 'image': f'pause:{name}'}]}}}}
    for resource in (DEPLOYMENTS, STATEFULSETS):
        await api.patch(resource, created[resource]['metadata']['name'], rollout, 'default', kind='strategic')
    await asyncio.sleep(10)
    for resource, obj in created.items():
        await api.delete(resource, obj['metadata']['name'], 'default', propagation=propagation)


def counts_after_each_batch():
    collector.ABSENT_MAX = 1  # this cache is full at once
    cycle.CONCURRENT_WRITES_MAX = 1  # each idle writer still has its last pod
    counts = []

    @with_fleet(everything=True)
    async def scenario(fleet):
        for batch in 'abc':
            for propagation in ('Background', 'Foreground'):
                await live_and_end(fleet.api, f'{batch}-{propagation.lower()}', propagation)
            await asyncio.sleep(FORGETTING_S)
            counts.append(census())

    scenario()
    return counts


if __name__ == '__main__':
    Path(sys.argv[1]).write_text(json.dumps(counts_after_each_batch()))
