"""A hub and its members in virtual time."""

import asyncio
import re
from datetime import timedelta
from unittest.mock import patch

import pytest

from kclient.api import Client
from kclient.blocking.errors import CommandError
from kcore.contracts.federation import ACCOUNT, EXPORTS, NAMESPACE, POLICIES
from kcore.contracts.programs import ENFORCE_LABEL
from kcore.meta.objects import annotations_of, get_condition, labels_of, name_of
from kubeling.cluster.federation import joining
from kubeling.cluster.federation.definitions import definition
from kubeling.testing import Cluster
from tests.support.federation.members import BINDING, join, members, outage, run, says
from tests.support.federation.objects import export, on, policy, service
from tests.support.paths import ROOT
from tests.support.testing.objects import deployment, obj

pytestmark = pytest.mark.kubeling(nodes=1)
DOCUMENTED = re.findall(r'```yaml\n(.*?)```', (ROOT / 'docs/operate/federation.md').read_text(), re.DOTALL)


async def test_the_documented_replica_split_moves_when_a_member_dies_and_returns_with_it(cluster):
    assert not [crd for crd in await cluster.list('crd') if re.search('federation|multicluster', name_of(crd))]
    async with members(cluster, 'a', 'b', 'c') as (a, b, c):
        await cluster.apply(*DOCUMENTED[:2], deployment(6))
        await run({a: 3, b: 2, c: 1})
        await cluster.eventually('deploy/web', '{.status.readyReplicas}=6')
        assert 'successfully rolled out' in await cluster.kubectl('rollout', 'status', 'deploy/web')
        assert [pod['spec']['containers'][0]['image'] for pod in await c.list('pods')] == ['example.com/app:alpine']
        pods = {*map(name_of, await a.list('pods'))}
        began = cluster.clock.monotonic()

        a.stores['store-1'].crash()
        await run({b: 4, c: 2})
        assert 20 < cluster.clock.monotonic() - began < 60
        a.stores['store-1'].heal()
        await run({a: 3, b: 2, c: 1})
        assert {*map(name_of, await a.list('pods'))} == pods

        await b.patch('deploy/web', {'spec': {'replicas': 9}})
        await c.delete('deploy/web')
        await run({b: 2, c: 1})
        await joining.leave(cluster.client, 'c')
        await run({a: 4, b: 2})
        assert not await c.list('deploy')
        await c.eventually(f'sa/{ACCOUNT}', 'deleted', namespace='kube-system')
        await cluster.settles(quiet='10s')
        assert not [write for write in cluster.writes if write.resource == 'replicasets.apps']


async def test_a_member_without_agents_exports_by_node_ports_or_load_balancer(cluster):
    async with members(cluster, 'a', 'plain') as (a, plain):

        async def leads_to(*wanted):
            async def found():
                slices = await a.list('endpointslices', selector='multicluster.kubernetes.io/source-cluster=plain')
                return [(e['addresses'][0], s['ports'][0]['port']) for s in slices for e in s['endpoints']] == [*wanted]

            await a.eventually(found)

        await plain.apply(DOCUMENTED[2])
        await plain.eventually('svcex/web', 'Valid=False')
        [made] = await plain.apply(service(type='LoadBalancer'))
        await plain.eventually('svcex/web', says('Ready', 'a needs a load balancer or node ports'))
        addresses = [{'type': 'ExternalIP', 'address': '127.0.0.1'}, {'type': 'InternalIP', 'address': '192.0.2.1'}]
        await plain.apply(obj('Node', 'n'))
        status = {'addresses': addresses, 'conditions': [{'type': 'Ready', 'status': 'True'}]}
        await plain.patch('node/n', {'status': status}, subresource='status')
        await leads_to(('192.0.2.1', made['spec']['ports'][0]['nodePort']))
        await plain.patch(
            'svc/web', {'status': {'loadBalancer': {'ingress': [{'ip': '192.0.2.9'}]}}}, subresource='status'
        )
        await leads_to(('192.0.2.9', 80))
        [derived] = await a.list('svc', selector='multicluster.kubernetes.io/service-name=web')
        await a.eventually('svcim/web', f'{{.spec.ips[0]}}={derived["spec"]["clusterIP"]}')
        await a.eventually('svcim/web', '{.status.clusters[0].cluster}=plain')

        async with outage(cluster, plain, 'plain'):
            await a.never('svcim/web', 'deleted', within='5s')
            await a.apply(service(ports=[{'name': 'admin', 'port': 81}]), export())
            await leads_to()
        await a.eventually('svcex/web', 'Conflict')
        await a.eventually('svcim/web', lambda found: [port['port'] for port in found['spec']['ports']] == [80, 81])
        await a.delete('svcex/web')
        await joining.leave(cluster.client, 'plain')
        plain.allow_unmatched('federation.kubeling.dev/hub')  # it has imported no endpoints
        for member in (a, plain):
            for kind in ('svc', 'svcim', 'endpointslices'):
                await member.eventually(kind, 'deleted', selector='federation.kubeling.dev/hub')


async def test_wrong_joins_are_refused_and_credentials_are_renewed(cluster):
    async with members(cluster, 'plain') as (plain,), Cluster(nodes=0, controllers=[]) as other:
        for hub, member, name, message in (
            (cluster, cluster, 'x', 'cannot be its own member'),
            (cluster, plain, 'x', 'already the member plain'),
            (cluster, other, 'plain', 'another cluster is the member'),
            (cluster, other, 'X', 'cannot name a member'),
            (other, plain, 'plain', 'member of another hub'),
        ):
            with pytest.raises(CommandError, match=message):
                await join(hub, member, name)
        before = await cluster.get('secret/plain', namespace=NAMESPACE)
        cluster.clock.set(cluster.clock.now() + timedelta(days=10))
        plain.clock.set(cluster.clock.now())
        await cluster.eventually('secret/plain', lambda found: found['data'] != before['data'], namespace=NAMESPACE)

        await plain.delete(f'clusterrolebinding/{ACCOUNT}')
        await cluster.eventually('member/plain', says('Ready', 'rejects the token'))
        with pytest.raises(CommandError, match='--force'):
            await joining.leave(cluster.client, 'plain')
        await join(cluster, plain, 'plain')
        await cluster.patch('member/plain', {'spec': {'id': 'replaced'}})
        await cluster.eventually('member/plain', says('Ready', 'another cluster answers'))
        await joining.leave(cluster.client, 'plain', force=True)
        await cluster.eventually('secret/plain', 'deleted', namespace=NAMESPACE)


async def test_custom_resources_are_held_back_on_request_and_outlive_an_unserved_kind(cluster):
    schema = {'openAPIV3Schema': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}}
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': schema}
    spec = {'group': 'x.io', 'scope': 'Cluster', 'names': {'plural': 'toys', 'kind': 'Toy'}, 'versions': [version]}
    crd = obj('CustomResourceDefinition', 'toys.x.io', 'apiextensions.k8s.io/v1', spec=spec)
    toys = {'apiVersion': 'x.io/v1', 'kind': 'Toy'}
    crds = {'apiVersion': crd['apiVersion'], 'kind': crd['kind'], 'name': 'toys.x.io'}

    async def reports(text, *selectors, **options):
        await cluster.apply(policy(*selectors, kind='ClusterPropagationPolicy', **options))
        await cluster.eventually('rb', lambda found: text in str(found), namespace=NAMESPACE)

    async with members(cluster, 'plain') as (plain,):
        await cluster.apply(crd, obj('Toy', 't', 'x.io/v1', spec={'size': 1}))
        await reports('it does not serve Toy in x.io/v1', toys)
        await cluster.apply(policy(toys, crds, kind='ClusterPropagationPolicy'))
        await plain.eventually('crd/toys.x.io', 'Established')
        await plain.eventually('toy/t')
        await reports('dispatching is suspended', toys, crds, suspension={'dispatchingOnClusters': on('plain')})
        await cluster.patch('toy/t', {'spec': {'size': 2}})
        await reports('the override policy later does not exist', toys, crds, dependentOverrides=['later'])
        await plain.never('toy/t', '{.spec.size}=2', within='5s')
        await cluster.apply(policy(toys, kind='ClusterPropagationPolicy'))
        await plain.eventually('toy/t', '{.spec.size}=2')

        await cluster.patch('crd/toys.x.io', {'spec': {'versions': [version | {'served': False}]}})
        await plain.never('toy/t', 'deleted', within='30s')
        await cluster.patch('crd/toys.x.io', {'spec': {'versions': [version]}})
        await plain.apply(obj('Toy', 'theirs', 'x.io/v1'))
        await cluster.delete('crd/toys.x.io')
        await plain.never('toy/theirs', 'deleted', within='30s')
        await joining.leave(cluster.client, 'plain')


async def test_a_namespace_reaches_a_member_with_its_labels_before_its_workloads(cluster):
    async with members(cluster, 'a') as (a,):
        await cluster.apply(obj('Namespace', 'shop', metadata={'labels': {ENFORCE_LABEL: 'baseline', 'team': 'red'}}))
        cluster.namespace = a.namespace = 'shop'
        prying = deployment(1)
        prying['spec']['template']['spec']['volumes'] = [{'name': 'root', 'hostPath': {'path': '/'}}]
        await cluster.apply(policy(kind='ClusterPropagationPolicy'), prying)
        await a.eventually('deploy/web', says('ReplicaFailure', 'violates PodSecurity'))
        assert not await a.list('pods')

        await a.patch('ns/shop', {'metadata': {'labels': {'own': 'yes'}}})
        await cluster.patch('ns/shop', {'metadata': {'labels': {ENFORCE_LABEL: 'restricted', 'team': None}}})
        found = await a.eventually('ns/shop', lambda found: labels_of(found)[ENFORCE_LABEL] == 'restricted')
        assert labels_of(found).keys() & {'own', 'team'} == {'own'}
        await a.patch('ns/shop', {'metadata': {'labels': {ENFORCE_LABEL: None}}})
        await a.eventually('ns/shop', lambda found: ENFORCE_LABEL in labels_of(found))

        cluster.namespace = a.namespace = 'default'
        await cluster.patch('ns/default', {'metadata': {'labels': {ENFORCE_LABEL: 'baseline'}}})
        await cluster.apply(deployment(1))
        await cluster.eventually(BINDING, says('FullyApplied', 'namespace default enforces privileged there'))
        assert not await a.list('deploy')
        await a.patch('ns/default', {'metadata': {'labels': {ENFORCE_LABEL: 'baseline'}}})
        await a.eventually('deploy/web')


async def test_a_namespaces_policies_cannot_change_the_objects_that_confine_it(cluster):
    rbac = 'rbac.authorization.k8s.io'
    viewers = obj(
        'RoleBinding', 'team', f'{rbac}/v1', roleRef={'apiGroup': rbac, 'kind': 'ClusterRole', 'name': 'view'}
    )
    quota = obj('ResourceQuota', 'team', spec={'hard': {'pods': '1'}})
    marked = obj('ConfigMap', 'marked', metadata={'annotations': {'federation.kubeling.dev/import': 'other/web'}})
    kinds = [{key: one[key] for key in ('apiVersion', 'kind')} for one in (viewers, quota, marked)]
    promotion = {'plaintext': [{'path': '/roleRef/name', 'operator': 'replace', 'value': 'cluster-admin'}]}
    spec = {'resourceSelectors': kinds[:1], 'overrideRules': [{'overriders': promotion}]}
    async with members(cluster, 'plain') as (plain,):
        await cluster.apply(obj('OverridePolicy', 'mine', POLICIES.api_version, spec=spec))
        await cluster.apply(policy(kinds[1], placement={'clusterAffinity': {'exclude': ['plain']}}))
        await cluster.apply(policy(*kinds, kind='ClusterPropagationPolicy'), viewers, quota, marked)
        assert (await plain.eventually('rolebinding/team'))['roleRef']['name'] == 'view'
        await plain.eventually('resourcequota/team')
        await cluster.eventually('op/mine', says('Valid', 'needs a ClusterOverridePolicy'))
        await plain.eventually('cm/marked')
        await cluster.delete('cm/marked')
        await plain.eventually('cm/marked', 'deleted')


async def test_a_member_leaves_although_the_hub_crashed_after_giving_up_its_rights(cluster):
    async with members(cluster, 'plain') as (plain,):
        await cluster.delete('member/plain')
        delete = Client.delete

        async def then_fail(client, resource, *arguments, **options):
            await delete(client, resource, *arguments, **options)
            if resource.kind == 'ClusterRoleBinding':
                await asyncio.Future()

        with patch.object(Client, 'delete', then_fail):
            await plain.eventually(f'clusterrolebinding/{ACCOUNT}', 'deleted')
            cluster.manager.crash()
        cluster.manager.heal()
        await cluster.eventually('member/plain', 'deleted')


async def test_exports_of_both_versions_give_the_import_their_labels_and_annotations(cluster):
    async with members(cluster, 'plain') as (plain,), Cluster(nodes=0, controllers=[]) as old:
        crd = definition(EXPORTS)
        [version] = crd['spec']['versions'] = [v for v in crd['spec']['versions'] if v['name'] == 'v1alpha1']
        version['schema']['openAPIV3Schema']['properties']['spec'] = {'type': 'object'}  # as 0.2.0 defined it
        await old.apply(crd | {'apiVersion': 'apiextensions.k8s.io/v1', 'kind': 'CustomResourceDefinition'})
        await old.apply(service(), export())
        await join(cluster, old, 'old')
        await old.eventually('svcex/web', 'Valid')
        spec = {'exportedLabels': {'tier': 'front'}, 'exportedAnnotations': {'example.com/owner': 'red'}}
        await old.apply(obj('ServiceExport', 'web', 'multicluster.x-k8s.io/v1beta1', spec=spec))
        found = await plain.eventually('svcim/web', '{.metadata.labels.tier}=front')
        assert found['apiVersion'].endswith('v1beta1')
        assert annotations_of(found)['example.com/owner'] == 'red'
        await plain.apply(service(), export())
        await plain.eventually(
            'svcex/web', lambda e: (get_condition(e, 'Conflict') or {}).get('reason') == 'LabelsConflict'
        )
        await old.delete('svcex/web')
        await plain.eventually('svcim/web', lambda found: 'tier' not in labels_of(found))
