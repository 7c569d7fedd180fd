"""A hub places, moves and withdraws copies, and follows the health of its members."""

import pytest

from kcore.contracts.federation import ACCOUNT, POLICY_ANNOTATION
from kcore.meta.objects import name_of
from kubeling.cluster.federation import joining
from kubeling.testing import Cluster
from tests.support.federation.members import BINDING, join, members, outage, run, says
from tests.support.federation.objects import on, policy, service, weighted
from tests.support.testing.objects import deployment, obj, pod_spec, script

pytestmark = pytest.mark.kubeling(nodes=1)


async def test_a_workload_moves_only_once_its_replacement_runs(cluster):
    async with members(cluster, 'a', 'plain') as (a, plain):
        await cluster.apply(deployment(2))
        await run({cluster: 2})
        await cluster.apply(policy(placement={'clusterAffinity': on('plain')}))
        binding = await cluster.eventually(BINDING, 'FullyApplied')
        assert binding['status']['aggregatedStatus'][0]['health'] == 'Unknown'
        await cluster.never('pods', 'deleted', within='5s')

        by_room = {'replicaScheduling': {'weightPreference': {'dynamicWeight': 'AvailableReplicas'}}}
        await cluster.apply(policy(placement=by_room))
        await run({a: 2})
        await plain.eventually('deploy/web', '{.spec.replicas}=0')
        await cluster.eventually('pods', 'deleted')

        await cluster.apply(policy(placement=weighted(typo=1)))
        await cluster.eventually(BINDING, says('Scheduled', '0 of 2 available members fit'))
        await cluster.delete('pp/web')
        await cluster.eventually(BINDING, says('Scheduled', 'no policy selects it'))
        await cluster.apply(policy(placement=weighted(plain=1)))
        await a.never('deploy/web', 'deleted', within='290s')
        await a.eventually('deploy/web', 'deleted')

        await cluster.delete('pp/web')
        await cluster.patch('deploy/web', {'metadata': {'annotations': {POLICY_ANNOTATION: None}}})
        await plain.eventually('deploy/web', 'deleted')
        await cluster.eventually('pods', 'Ready')


async def test_only_copies_are_changed_and_deleted_also_after_restarts(cluster):
    async with members(cluster, 'plain') as (plain,):
        [theirs] = await plain.apply(obj('ConfigMap', 'theirs', data={'k': 'theirs'}))
        maps = {'apiVersion': 'v1', 'kind': 'ConfigMap'}
        await cluster.apply(policy(maps), policy(maps | {'name': 'kept'}, name='z', preserveResourcesOnDeletion=True))
        await cluster.apply(obj('ConfigMap', name, data={'k': '1', 'old': '1'}) for name in ('theirs', 'ours', 'kept'))
        await cluster.eventually('rb/theirs-configmap', says('FullyApplied', 'plain: an object of this name exists'))
        marks = (await plain.eventually('cm/ours'))['metadata']
        await plain.apply(obj('ConfigMap', 'clone', metadata={k: marks[k] for k in ('labels', 'annotations')}))
        await plain.patch('cm/ours', {'data': {'k': 'drift', 'added': '1'}})
        await cluster.patch('cm/ours', {'data': {'old': None}})
        await plain.eventually('cm/ours', lambda found: found['data'] == {'k': '1', 'added': '1'})

        async with outage(cluster, plain, 'plain'):
            cluster.manager.crash()
            for target in ('cm/theirs', 'cm/ours', 'cm/kept', 'pp/web', 'pp/z'):
                await cluster.delete(target)
            cluster.manager.heal()
            await cluster.clock.advance('30s')
        await plain.eventually('cm/ours', 'deleted')
        await joining.leave(cluster.client, 'plain')
        assert [*map(name_of, await plain.list('cm'))] == ['clone', 'kept', 'theirs']
        assert await plain.get('cm/theirs') == theirs


async def test_workloads_of_all_kinds_run_only_in_members_with_their_dependencies(cluster):
    async with members(cluster, 'a') as (a,):
        await cluster.apply(obj('Namespace', 'shop'))
        cluster.namespace = a.namespace = 'shop'
        spec = pod_spec(container={'envFrom': [{'secretRef': {'name': 'used'}}]}, restartPolicy='Never')
        job = {'template': {'metadata': script(run_for='2s'), 'spec': spec}, 'ttlSecondsAfterFinished': 10}
        shared = {key: deployment()['spec'][key] for key in ('selector', 'template')}
        workloads = [obj('Job', 'j', 'batch/v1', spec=job), service(type='NodePort')]
        workloads += [obj(kind, 'w', 'apps/v1', spec=shared) for kind in ('StatefulSet', 'DaemonSet')]
        kinds = [{key: w[key] for key in ('apiVersion', 'kind')} for w in (*workloads, obj('Typo', ''))]
        await cluster.apply(policy(*kinds, kind='ClusterPropagationPolicy', propagateDeps=True))
        await cluster.eventually('cpp/web', says('Valid', 'the hub has no kind Typo'))
        cluster.manager.crash()
        await cluster.apply(workloads, obj('Secret', 'used'), obj('Secret', 'unused'))
        cluster.manager.heal()
        await cluster.eventually('job/j', 'Complete')
        await cluster.eventually('sts/w', '{.status.readyReplicas}=1')
        await cluster.eventually('ds/w', '{.status.numberReady}=1')
        assert [*map(name_of, await a.list('secrets'))] == ['used']
        assert not [write for write in cluster.writes if write.resource == 'pods']

        before = (await a.get('svc/web'))['spec']
        await cluster.patch('svc/web', {'metadata': {'labels': {'new': 'yes'}}})
        assert (await a.eventually('svc/web', '{.metadata.labels.new}=yes'))['spec'] == before
        await a.eventually('job/j', 'deleted')
        await a.eventually('secret/used', 'deleted')
        await joining.leave(cluster.client, 'a', keep=True)
        await a.get('sts/w')


@pytest.mark.kubeling(nodes=0, controllers=['federation'])
async def test_a_suspension_keeps_the_copy_in_a_member_that_has_lost_its_share(cluster):
    maps = {'apiVersion': 'v1', 'kind': 'ConfigMap'}
    async with members(cluster, 'plain') as (plain,), Cluster(nodes=0, controllers=[]) as other:
        await join(cluster, other, 'other')
        await cluster.apply(policy(maps), obj('ConfigMap', 'a'))
        await plain.eventually('cm/a')
        await other.eventually('cm/a')
        moved = {'clusterAffinity': on('other')}
        await cluster.apply(policy(maps, placement=moved, suspension={'dispatchingOnClusters': on('plain')}))
        await plain.never('cm/a', 'deleted', within='5s')
        await cluster.apply(policy(maps, placement=moved))
        await plain.eventually('cm/a', 'deleted')


@pytest.mark.kubeling(nodes=0, controllers=['federation'])
async def test_the_hub_follows_the_nodes_of_a_member_and_leaves_another_cluster_at_its_address_alone(cluster):
    async with members(cluster, 'plain') as (plain,):
        await cluster.eventually('member/plain', 'Ready')
        await plain.apply(obj('Node', 'n'))
        ready = {'conditions': [{'type': 'Ready', 'status': 'True'}]}
        await plain.patch('node/n', {'status': ready}, subresource='status')
        await cluster.eventually('member/plain', '{.status.nodeSummary.readyNum}=1')

        await cluster.patch('member/plain', {'spec': {'id': 'replaced'}})
        await cluster.eventually('member/plain', says('Ready', 'another cluster answers'))
        await cluster.delete('member/plain')
        await plain.never(f'clusterrolebinding/{ACCOUNT}', 'deleted', within='20s')
