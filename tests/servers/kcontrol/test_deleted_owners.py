"""During a deletion in the foreground, no controller replaces what the garbage collector removes."""

import asyncio

import pytest

from kcontrol.kinds import CRONJOBS, DAEMONSETS, JOBS, STATEFULSETS
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, ENDPOINTS, REPLICASETS, SERVICES
from kcore.meta.objects import owner_ref
from tests.lab.localcluster import workload
from tests.support.plane import Plane, run_virtually

META = {'name': 'app', 'namespace': 'default'}
PORTS = [{'port': 80}]
JOB = {'template': {'spec': {'restartPolicy': 'Never', 'containers': [{'name': 'c', 'image': 'x'}]}}}
OWNERS = {
    **{resource: workload('app') for resource in (DEPLOYMENTS, REPLICASETS, STATEFULSETS, DAEMONSETS)},
    JOBS: {'spec': JOB},
    CRONJOBS: {'spec': {'schedule': '* * * * *', 'jobTemplate': {'spec': JOB}}},
    SERVICES: {'spec': {'selector': {'app': 'app'}, 'ports': PORTS}},
    ENDPOINTS: {'subsets': [{'addresses': [{'ip': '192.0.2.1'}], 'ports': PORTS}]},
}


@pytest.mark.parametrize('resource', OWNERS, ids=lambda resource: resource.kind)
def test_an_owner_in_foreground_deletion_gets_no_new_dependents(resource):
    async def scenario(plane: Plane) -> None:
        def writes(verb: str) -> list[str]:
            return [path for *how, path in plane.written if how == ['manager', verb] and not path.endswith('/events')]

        await plane.controllers()
        if resource == ENDPOINTS:
            await plane.admin.create(SERVICES, {'metadata': META, 'spec': {'ports': PORTS}})
        owner = await plane.admin.create(resource, {'metadata': META} | OWNERS[resource])
        held = {'ownerReferences': [owner_ref(owner, resource)], 'finalizers': ['example.com/hold']}
        await plane.admin.create(CONFIGMAPS, {'metadata': META | held})
        await asyncio.sleep(70)
        plane.written.clear()
        await plane.admin.delete(resource, 'app', 'default', propagation='Foreground')
        for seconds in (0.5, 70):  # a loop would make the long wait very slow
            await asyncio.sleep(seconds)
            assert writes('POST') == []
        assert len(set(writes('DELETE'))) >= 2
        await plane.admin.patch(CONFIGMAPS, 'app', {'metadata': {'finalizers': None}}, 'default')
        await asyncio.sleep(5)
        assert not (await plane.admin.list(resource, field_selector='metadata.name=app')).items

    run_virtually(scenario)
