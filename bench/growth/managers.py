"""Growth of what the managers do beside many objects of one kind. The figures are sums of the leader and the standby.

`fill_cpu_s` is their CPU time while the objects are created. Then both are restarted, and `restart_cpu_s` lasts until
they have caught up. `grown_mb` is what they then have in memory beyond those of an empty cluster. The small operation
is the creation of one more object.
"""

import asyncio
import base64
import os
import signal
from collections.abc import Callable
from functools import partial
from pathlib import Path

import uvloop

from bench.figures import Figures
from bench.growth import Case, holds
from bench.growth.workloads import TIMEOUT_S, cpu_s_when_idle
from kclient.api import Client
from kclient.catchup import caught_up
from kclient.kubeconfig import load
from kcontrol.kinds import CLUSTERROLES, JOBS, RESOURCEQUOTAS
from kcontrol.manager import LEASE_NAMESPACE, MANAGER_LEASE
from kcore.env import Env
from kcore.meta.gvk import CRDS, EVENTS, LEASES, NAMESPACES, PODS, SECRETS, SERVICES, Resource
from kcore.meta.objects import Obj
from tests.lab.localcluster import cluster, components, workload
from tests.lab.usage import rss_mb
from tests.lab.waiting import until

Make = Callable[[str], tuple[Resource, Obj]]
"""Makes an object with the given name."""
MANAGERS = 'manager-1', 'manager-2'
SECRET_BYTES = 300_000
WRITERS = 8
SMALL_REPEATS = 10
SMALL_PAUSE_S = 0.25
"""The pause after a small operation. It is longer than the interval in which controllers merge changes."""


def _meta(name: str) -> Obj:
    return {'name': name, 'namespace': 'default'}


def _definition(name: str) -> tuple[Resource, Obj]:
    group = f'{name}.example.com'
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': {'type': 'object'}}}
    names = {'plural': 'things', 'kind': 'Thing'}
    spec = {'group': group, 'scope': 'Namespaced', 'names': names, 'versions': [version]}
    return CRDS, {'metadata': {'name': f'things.{group}'}, 'spec': spec}


def _namespace(name: str) -> tuple[Resource, Obj]:
    return NAMESPACES, {'metadata': {'name': name}}


def _service(name: str) -> tuple[Resource, Obj]:
    """A Service, for which the controllers write Endpoints and an EndpointSlice."""
    return SERVICES, {'metadata': _meta(name), 'spec': {'selector': {'app': name}, 'ports': [{'port': 80}]}}


def _finished_job(name: str) -> tuple[Resource, Obj]:
    job = workload(name, completions=0, manualSelector=True)
    job['spec']['template']['spec']['restartPolicy'] = 'Never'
    return JOBS, job


def _event(name: str) -> tuple[Resource, Obj]:
    return EVENTS, {'metadata': _meta(name), 'involvedObject': {'kind': 'Pod', **_meta(name)}, 'reason': 'Tested'}


def _lease(name: str) -> tuple[Resource, Obj]:
    return LEASES, {'metadata': _meta(name), 'spec': {'holderIdentity': name}}


def _role(name: str) -> tuple[Resource, Obj]:
    rule = {'apiGroups': [f'{name}.example.com'], 'resources': ['things'], 'verbs': ['get']}
    return CLUSTERROLES, {'metadata': {'name': name}, 'rules': [rule]}


def _secret(name: str) -> tuple[Resource, Obj]:
    data = base64.b64encode(name.encode().ljust(SECRET_BYTES * 3 // 4, b'x')).decode()
    return SECRETS, {'metadata': _meta(name), 'data': {'release': data}}


def _pod(name: str) -> tuple[Resource, Obj]:
    """A pod that no scheduler takes."""
    spec = workload(name)['spec']['template']['spec']
    return PODS, {'metadata': _meta(name), 'spec': {**spec, 'schedulerName': 'none'}}


def _measure(make: Make, count: int, *, first: tuple[Resource, Obj] | None = None) -> Figures:
    with cluster('--stores=1', '--nodes=0') as data:
        return uvloop.run(asyncio.wait_for(_fill_and_restart(data, make, count, first), TIMEOUT_S))


async def _fill_and_restart(data: Path, make: Make, count: int, first: tuple[Resource, Obj] | None) -> Figures:
    env = Env.real()
    figures = Figures()
    async with Client(load(data / 'kubeconfig', env), env, user_agent='bench') as client:

        async def write(share: int) -> None:
            for number in range(share, count, WRITERS):
                await client.create(*make(f'many-{number}'))

        async def add_one(number: int) -> None:
            await client.create(*make(f'small-{number}'))
            await asyncio.sleep(SMALL_PAUSE_S)

        if first is not None:
            await client.create(*first)
        await caught_up(client)
        pids = _pids(data, env)
        empty_s = await cpu_s_when_idle(pids)
        empty_mb = sum(map(rss_mb, pids))
        with holds.longest(figures, *pids):
            await asyncio.gather(*map(write, range(WRITERS)))
            figures.add(fill_cpu_s=await cpu_s_when_idle(pids) - empty_s)
        await holds.small_operation(figures, add_one, *pids, repeats=SMALL_REPEATS)
        with holds.longest(figures, name='restart_held_ms', components=MANAGERS):
            pids = await _restart(data, client)
            figures.add(restart_cpu_s=await cpu_s_when_idle(pids))
        figures.add(grown_mb=max(sum(map(rss_mb, pids)) - empty_mb, 0))
    return figures


def _pids(data: Path, env: Env) -> list[int]:
    return [process.pid for name, process in components(data, env).items() if name in MANAGERS]


async def _restart(data: Path, client: Client) -> list[int]:
    """End the managers, and return the pids of their successors once one of them leads and has caught up."""
    old = _pids(data, client.env)

    async def is_taken_over() -> bool:
        if len(set(_pids(data, client.env)) - set(old)) < len(MANAGERS):
            return False
        return bool((await client.get(LEASES, MANAGER_LEASE, LEASE_NAMESPACE))['spec'].get('holderIdentity'))

    for pid in old:
        os.kill(pid, signal.SIGTERM)
    await until(is_taken_over, within_s=TIMEOUT_S, every_s=SMALL_PAUSE_S)
    await caught_up(client)
    return _pids(data, client.env)


QUOTA = RESOURCEQUOTAS, {'metadata': _meta('all'), 'spec': {'hard': {'pods': '100k', 'requests.cpu': '100k'}}}
CASES = (
    Case('manager-definitions', 30, partial(_measure, _definition)),
    Case('manager-namespaces', 100, partial(_measure, _namespace)),
    Case('manager-services', 200, partial(_measure, _service)),
    Case('manager-finished-jobs', 100, partial(_measure, _finished_job)),
    Case('manager-events', 300, partial(_measure, _event)),
    Case('manager-leases', 300, partial(_measure, _lease)),
    Case('manager-roles', 100, partial(_measure, _role)),
    Case('manager-secrets', 30, partial(_measure, _secret)),
    Case('manager-pods-under-a-quota', 200, partial(_measure, _pod, first=QUOTA)),
)
