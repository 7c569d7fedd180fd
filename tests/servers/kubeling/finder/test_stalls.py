"""Each reason for which a pod does not become ready is named, unless the user's script is the reason."""

import re
from collections.abc import AsyncIterator

import pytest

from kcore.meta.objects import Obj
from kubeling.finder.judging.records import Stall
from kubeling.finder.model import Installation, Scripts, Setup
from kubeling.finder.running import flaws
from kubeling.finder.running.cluster import FinderCluster
from kubeling.finder.running.stalls import stalls_of
from tests.support.finder import deployment
from tests.support.finder_steps import Steps

pytestmark = pytest.mark.kubeling
VOLUME = {'volumes': [{'name': 'data', 'persistentVolumeClaim': {'claimName': 'data'}}]}
FOREIGN_CLASS = {
    'apiVersion': 'storage.k8s.io/v1',
    'kind': 'StorageClass',
    'metadata': {'name': 'fast'},
    'provisioner': 'disks.example.com',
    'volumeBindingMode': 'WaitForFirstConsumer',
}


def claim(**spec: object) -> Obj:
    request = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    return {'apiVersion': 'v1', 'kind': 'PersistentVolumeClaim', 'metadata': {'name': 'data'}, 'spec': request | spec}


def container(**fields: object) -> Obj:
    return {'containers': [{'name': 'db', 'image': 'db', **fields}]}


@pytest.fixture
async def steps() -> AsyncIterator[Steps]:
    async with FinderCluster(nodes=1) as cluster:
        yield Steps(cluster)


async def stalls(steps: Steps, pod: Obj, *others: Obj, scripts: Scripts | None = None) -> tuple[Stall, ...]:
    """The stalls of a Deployment with two pods."""
    setup = Setup(command=(), installation=Installation((), 'default', None), namespace='default', pods=scripts or {})
    steps.cluster.script_pods(setup, {})
    child = deployment('db')
    child['spec']['replicas'] = 2
    child['spec']['template']['spec'] |= pod
    await steps.act('operator', steps.cluster.apply(*others, child))
    return await stalls_of(steps.cluster, setup, steps.record())


CAUSES = {
    'no class': (VOLUME, [claim(storageClassName='fast')], r'"fast" does not exist\..*provisioner: local'),
    'foreign class': (VOLUME, [FOREIGN_CLASS, claim(storageClassName='fast')], r'disks\.example.*provisioner: local'),
    'no volume': (VOLUME, [claim(storageClassName='')], 'no free volume.*or a PersistentVolume that fits'),
    'block device': (VOLUME, [claim(volumeMode='Block')], 'Block is not supported'),
    'no claim': (VOLUME, [], 'needs the PersistentVolumeClaim "data".* with -f'),
    'no secret': (container(envFrom=[{'secretRef': {'name': 'token'}}]), [], r'db-\*-\* needs the Secret "token".* -f'),
    'node selector': ({'nodeSelector': {'disk': 'ssd'}}, [], 'node affinity/selector.* --scenario'),
    'resources': (container(resources={'limits': {'example.com/gpu': 1}}), [], 'Insufficient example.com/gpu'),
    'other scheduler': ({'schedulerName': 'gang'}, [], r'"gang" has not handled the pod yet\.$'),
    'scheduling gate': ({'schedulingGates': [{'name': 'example.com/quota'}]}, [], 'gates: example.com/quota'),
    'readiness gate': ({'readinessGates': [{'conditionType': 'example.com/lb'}]}, [], 'gate example.com/lb'),
    'probe': (container(readinessProbe={'httpGet': {'port': 'absent'}}), [], 'absent'),
}


@pytest.mark.parametrize(('pod', 'others', 'cause'), CAUSES.values(), ids=CAUSES)
async def test_the_cause_is_named_once_for_all_pods_of_a_workload(steps: Steps, pod, others, cause: str) -> None:
    [stall] = await stalls(steps, pod, *others, scripts={'*': {'ready-after': '5s'}} if pod == VOLUME else None)
    assert stall.text.startswith('pods/db-*-* does not become ready. ')
    assert re.search(cause, stall.text), stall.text
    assert not stall.is_accepted


@pytest.mark.parametrize('scripts', [{'*': {'ready': 'false'}}, {'db': {'ready-after': '1h'}}], ids=str)
async def test_a_pod_that_its_script_keeps_unready_is_no_stall(steps: Steps, scripts: Scripts) -> None:
    assert await stalls(steps, {}, scripts=scripts) == ()
    assert steps.record().unready


@pytest.mark.parametrize(('image', 'is_accepted'), [('*', True), ('db', True), ('other', False)])
async def test_a_pod_that_need_not_become_ready_may_stay_pending(steps: Steps, image: str, is_accepted: bool) -> None:
    [stall] = await stalls(steps, {'schedulerName': 'gang'}, scripts={image: {'ready': 'false'}})
    assert stall.is_accepted == is_accepted


@pytest.mark.parametrize(
    ('others', 'expected'),
    [
        ([], ['the pods of deployments/db can never start: persistentvolumeclaim "data" not found']),
        ([claim(storageClassName='fast')], []),
    ],
    ids=['no claim', 'no class'],
)
async def test_a_missing_claim_is_the_operators_flaw_and_a_missing_class_is_not(steps: Steps, others, expected) -> None:
    await stalls(steps, VOLUME, *others)
    assert {flaw.text for flaw in flaws.unstartable(steps.cluster, steps.record().after)} == set(expected)
