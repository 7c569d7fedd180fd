"""An owner that a controller's cache lacks keeps its dependents, and one that is gone gets no new ones."""

import asyncio

import pytest

from kcontrol.kinds import JOBS
from kcore.meta.devices import RESOURCECLAIMS
from kcore.meta.gvk import CONFIGMAPS, ENDPOINTS, NAMESPACES, PODS, REPLICASETS
from kcore.meta.objects import finalizers_of, name_of, owner_ref
from tests.support.kcontrol.step_table import DEVICE_CLAIM, DEVICE_USER, JOB, ON_NODE, RESERVED, TRACKED
from tests.support.kcontrol.steps import made, replaced
from tests.support.kcontrol.user import play
from tests.support.kcontrol.workloads import workload


@pytest.mark.parametrize('is_cached', [False, True])
def test_a_reference_from_another_namespace_costs_an_owner_none_of_its_dependents(is_cached):
    """Kubernetes issue 65200."""

    @play('gc')
    async def _(user):
        if not is_cached:
            user.hold(CONFIGMAPS)
        owned = {'ownerReferences': [owner_ref(await user.make(CONFIGMAPS, 'owner'), CONFIGMAPS)]}
        await user.make(ENDPOINTS, 'stray', owned | {'namespace': 'kube-public'})
        await user.make(ENDPOINTS, 'kept', owned)
        assert [name_of(one) for one in await user.api.list(ENDPOINTS) if name_of(one) != 'kubernetes'] == ['kept']


def test_a_job_that_the_cache_lacks_still_counts_its_pod():
    @play('job-orphans')
    async def _(user):
        user.hold(JOBS)
        await user.make(JOBS, 'j', spec=JOB)
        await made(PODS, 'p', TRACKED, owner=(JOBS, 'j'), spec=ON_NODE).make(user)
        assert finalizers_of(await user.get(PODS, 'p')) == TRACKED['finalizers']


def test_a_pod_keeps_its_device_while_the_cache_has_its_predecessor():
    @play('resourceclaimrelease')
    async def _(user):
        await DEVICE_USER.make(user)
        user.hold(PODS)
        for change in (replaced(PODS, 'p'), DEVICE_CLAIM, RESERVED):
            await change.make(user)
        assert 'reservedFor' in (await user.get(RESOURCECLAIMS, 'gpu'))['status']


def test_a_new_namespace_keeps_its_finalizer_while_the_cache_has_its_empty_predecessor():
    @play('namespace')
    async def _(user):
        await user.make(NAMESPACES, 'team')
        await user.delete(NAMESPACES, 'team')
        user.hold(NAMESPACES)
        old = await user.get(NAMESPACES, 'team')
        await user.api.update(NAMESPACES, old | {'spec': {}}, subresource='finalize')
        await user.make(NAMESPACES, 'team')
        await asyncio.sleep(10)
        assert (await user.get(NAMESPACES, 'team'))['spec'] == {'finalizers': ['kubernetes']}


def test_an_owner_that_has_orphaned_its_pod_starts_no_replacement():
    @play('replicaset')
    async def _(user):
        await user.make(REPLICASETS, 'r', spec=workload('a'))
        (pod,) = await user.api.list(PODS)
        user.hold(REPLICASETS)
        await user.delete(REPLICASETS, 'r', propagation='Orphan')
        await user.patch(PODS, name_of(pod), metadata={'ownerReferences': None})  # as the garbage collector does
        assert [name_of(one) for one in await user.api.list(PODS)] == [name_of(pod)]
