"""The deletion of a claim is lost data only while the claim is still needed."""

from collections.abc import AsyncIterator, Awaitable

import pytest

from kcore.meta.objects import Obj
from kubeling.finder.running.claims import lost_claims
from kubeling.finder.running.cluster import FinderCluster
from tests.support.finder import deployment
from tests.support.finder_steps import Steps

pytestmark = pytest.mark.kubeling
REQUEST = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
CLAIM = {'apiVersion': 'v1', 'kind': 'PersistentVolumeClaim', 'metadata': {'name': 'data'}, 'spec': REQUEST}
POD_SPEC = {
    'containers': [{'name': 'db', 'image': 'db'}],
    'volumes': [{'name': 'data', 'persistentVolumeClaim': {'claimName': 'data'}}],
}
BATCH = {'template': {'spec': POD_SPEC | {'restartPolicy': 'Never'}}}


def named(version: str, kind: str, name: str = 'db', **content: object) -> Obj:
    return {'apiVersion': version, 'kind': kind, 'metadata': {'name': name}, **content}


def workload(kind: str, pod: Obj = POD_SPEC, **spec: object) -> Obj:
    usual = deployment('db')['spec']
    return named('apps/v1', kind, spec=usual | {'template': usual['template'] | {'spec': pod}, **spec})


def database(**spec: object) -> Obj:
    templates = [{'metadata': {'name': 'data'}, 'spec': REQUEST}]
    return workload('StatefulSet', POD_SPEC | {'volumes': []}, volumeClaimTemplates=templates, **spec)


POD = named('v1', 'Pod', spec=POD_SPEC)
CRON_JOB = named('batch/v1', 'CronJob', spec={'schedule': '0 12 * * *', 'jobTemplate': {'spec': BATCH}})


class Story(Steps):
    """ConfigMaps stand for the samples `a` and `b`. The children belong to `a`."""

    async def begin_with(self, *children: Obj) -> None:
        await self.act('scenario', self.cluster.apply(*(named('v1', 'ConfigMap', name) for name in 'ab')))
        owner = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'a'}
        owners = {'ownerReferences': [owner | {'uid': (await self.cluster.get('configmap/a'))['metadata']['uid']}]}
        owned = (child | {'metadata': child['metadata'] | owners} for child in children)
        await self.act('operator', self.cluster.apply(*owned))
        self.begin_anew()

    async def edit(self, value: str = 'changed') -> None:
        await self.act('scenario', self.cluster.patch('configmap/a', {'data': {'field': value}}))

    def deletions(self, *targets: str) -> list[Awaitable[None]]:
        return [self.cluster.delete(target) for target in targets]

    def losses(self) -> list[str]:
        record = self.record()
        found = lost_claims(self.cluster, record.before, record.after, record.events, self.writes)
        return [effect.text.removeprefix('persistentvolumeclaims/') for effect in found]


@pytest.fixture
async def story() -> AsyncIterator[Story]:
    async with FinderCluster(nodes=1) as cluster:
        yield Story(cluster)


@pytest.mark.parametrize(
    'user',
    [*map(workload, ('Deployment', 'StatefulSet', 'DaemonSet', 'ReplicaSet')), POD, CRON_JOB],
    ids=lambda user: user['kind'],
)
async def test_each_kind_of_workload_needs_the_claim_that_it_mounts(story: Story, user: Obj) -> None:
    await story.begin_with(CLAIM, user)
    await story.edit()
    await story.act('operator', *story.deletions('pvc/data'))
    assert story.losses() == [f'data is deleted, although {user["kind"].lower()}s/db still uses it']


@pytest.mark.parametrize(
    ('replicas', 'expected'), [(1, []), (2, ['data-db-4 is deleted, although statefulsets/db still uses it'])]
)
async def test_a_stateful_set_needs_only_the_claims_of_its_ordinals(story: Story, replicas: int, expected) -> None:
    await story.begin_with(database(replicas=2, ordinals={'start': 3}))
    await story.edit()
    scaling = story.cluster.patch('statefulset/db', {'spec': {'replicas': replicas}})
    await story.act('operator', *story.deletions('pvc/data-db-4'), scaling)
    assert story.losses() == expected


@pytest.mark.parametrize('change', [{'replicas': 0}, {'template': {'spec': {'volumes': None}}}], ids=str)
async def test_a_claim_may_go_when_its_workload_gives_it_up(story: Story, change: Obj) -> None:
    await story.begin_with(CLAIM, workload('Deployment'))
    await story.edit()
    await story.act('operator', *story.deletions('pvc/data'), story.cluster.patch('deployment/db', {'spec': change}))
    assert story.losses() == []


@pytest.mark.parametrize(
    ('size', 'expected'), [('1Gi', ['data is deleted, although pods/db still uses it']), ('500Mi', [])]
)
async def test_a_claim_may_be_replaced_only_by_a_different_one(story: Story, size: str, expected) -> None:
    await story.begin_with(CLAIM, POD)
    await story.edit()
    await story.act('operator', *story.deletions('pod/db', 'pvc/data'))
    successor = CLAIM | {'spec': REQUEST | {'resources': {'requests': {'storage': size}}}}
    await story.act('operator', story.cluster.apply(successor, POD))
    assert story.losses() == expected


async def test_a_claim_may_be_replaced_by_one_that_gets_its_volume(story: Story) -> None:
    await story.begin_with(CLAIM, POD)
    await story.edit()
    volume = (await story.cluster.get('pvc/data'))['spec']['volumeName']
    retention = story.cluster.patch(f'pv/{volume}', {'spec': {'persistentVolumeReclaimPolicy': 'Retain'}})
    await story.act('operator', retention, *story.deletions('pod/db', 'pvc/data'))
    await story.act('operator', story.cluster.apply(CLAIM | {'spec': REQUEST | {'volumeName': volume}}, POD))
    assert story.losses() == []


@pytest.mark.parametrize(
    ('jobs', 'expected'),
    [([], ['data is deleted, and an empty one takes its place']), ([named('batch/v1', 'Job', spec=BATCH)], [])],
    ids=['no user', 'scratch space of a Job'],
)
async def test_a_claim_without_a_workload_has_data_too(story: Story, jobs: list[Obj], expected) -> None:
    await story.begin_with(CLAIM)
    await story.edit()
    await story.act('operator', *story.deletions('pvc/data'))
    await story.act('operator', story.cluster.apply(CLAIM, *jobs))
    assert story.losses() == expected


@pytest.mark.parametrize(
    ('actor', 'expected'),
    [('operator', ['data-db-0 is deleted, although statefulsets/db still uses it']), ('scenario', [])],
)
async def test_whoever_deletes_a_stateful_set_answers_for_its_collected_claims(story: Story, actor, expected) -> None:
    child = database(persistentVolumeClaimRetentionPolicy={'whenDeleted': 'Delete'})
    await story.begin_with(child)
    await story.act(actor, *story.deletions('statefulset/db'))
    await story.act('operator', story.cluster.apply(child))
    assert story.losses() == expected


async def test_an_ephemeral_volume_ends_with_its_pod(story: Story) -> None:
    volumes = [{'name': 'data', 'ephemeral': {'volumeClaimTemplate': {'spec': REQUEST}}}]
    await story.begin_with(workload('StatefulSet', POD_SPEC | {'volumes': volumes}))
    await story.edit()
    await story.act('operator', *story.deletions('pod/db-0'))
    assert 'delete persistentvolumeclaims/db-0-data' in [event.text for event in story.record().events]
    assert story.losses() == []


@pytest.mark.parametrize(
    ('deleted', 'expected'), [('a', []), ('b', ['data-db-0 is deleted, although statefulsets/db still uses it'])]
)
async def test_the_deletion_of_a_sample_may_take_only_its_own_claims(story: Story, deleted: str, expected) -> None:
    await story.begin_with(database())
    await story.act('operator', story.cluster.patch(f'configmap/{deleted}', {'metadata': {'finalizers': ['a.b/c']}}))
    await story.act('scenario', *story.deletions(f'configmap/{deleted}'))
    await story.act('operator', *story.deletions('pvc/data-db-0'))
    assert story.losses() == expected


async def test_a_claim_goes_with_its_owner_although_another_sample_uses_it(story: Story) -> None:
    await story.begin_with(workload('Deployment'))
    uid = (await story.cluster.get('configmap/b'))['metadata']['uid']
    owners = [{'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'b', 'uid': uid}]
    finalizer = story.cluster.patch('configmap/b', {'metadata': {'finalizers': ['a.b/c']}})
    claim = CLAIM | {'metadata': {'name': 'data', 'ownerReferences': owners}}
    await story.act('operator', finalizer, story.cluster.apply(claim))
    story.begin_anew()
    await story.act('scenario', *story.deletions('configmap/b'))
    await story.act('operator', *story.deletions('pvc/data'))
    assert story.losses() == []


async def test_a_lost_pod_may_be_replaced_by_a_new_member_with_a_new_claim(story: Story) -> None:
    await story.begin_with(CLAIM, POD)
    await story.act('scenario', *story.deletions('pod/db'))
    await story.act('operator', *story.deletions('pvc/data'))
    await story.act('operator', story.cluster.apply(CLAIM, POD))
    assert story.losses() == []


async def test_a_second_step_may_ask_again_for_a_claim_that_the_first_gave_up(story: Story) -> None:
    await story.begin_with(database())
    await story.edit('off')
    await story.act('operator', *story.deletions('statefulset/db', 'pvc/data-db-0'))
    await story.edit('on')
    await story.act('operator', story.cluster.apply(database()))
    assert story.losses() == []


@pytest.mark.parametrize(
    ('pods', 'expected'), [(['pod/db-0'], []), ([], ['data-db-0 is deleted, although statefulsets/db still uses it'])]
)
async def test_a_new_claim_may_be_replaced_but_not_be_left_terminating(story: Story, pods: list[str], expected) -> None:
    await story.act('operator', story.cluster.apply(database()))
    await story.act('operator', *story.deletions('pvc/data-db-0', *pods))
    assert story.losses() == expected
