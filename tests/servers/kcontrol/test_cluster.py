"""Namespaces, nodes, accounts and endpoints end to end."""

import asyncio
import contextlib

import pytest

from kclient.errors import AlreadyExists, NotFound
from kcore.meta.gvk import (
    CONFIGMAPS,
    ENDPOINTS,
    ENDPOINTSLICES,
    LEASES,
    NAMESPACES,
    NODES,
    PODS,
    SERVICEACCOUNTS,
    SERVICES,
)
from kcore.meta.objects import deleting, get_condition
from kcore.meta.times import format_micro, format_time
from kubeling.testing import Cluster


def namespace(name: str) -> dict:
    return {'metadata': {'name': name}, 'spec': {'finalizers': ['kubernetes']}}


def pod(name: str, ns: str = 'default', **spec) -> dict:
    return {
        'metadata': {'name': name, 'namespace': ns, 'labels': {'app': 'web'}},
        'spec': {'containers': [{'name': 'c', 'image': 'x', 'ports': [{'name': 'http', 'containerPort': 80}]}], **spec},
    }


async def node(admin, name: str, ready: str = 'True') -> None:
    await admin.create(NODES, {'metadata': {'name': name}})
    stamp = format_time(admin.env.clock.wall())
    condition = {'type': 'Ready', 'status': ready, 'lastHeartbeatTime': stamp, 'lastTransitionTime': stamp}
    await admin.patch(NODES, name, {'status': {'conditions': [condition]}}, subresource='status')


async def test_a_namespace_gets_its_default_account_and_root_ca_back_after_changes(admin, controllers, until, exists):
    await controllers('serviceaccount', 'rootca')
    await admin.create(NAMESPACES, namespace('team'))
    await until(lambda: exists(admin, SERVICEACCOUNTS, 'default', 'team'))
    root = await until(lambda: exists(admin, CONFIGMAPS, 'kube-root-ca.crt', 'team'))
    await admin.delete(SERVICEACCOUNTS, 'default', 'team')
    await until(lambda: exists(admin, SERVICEACCOUNTS, 'default', 'team'))
    await admin.patch(CONFIGMAPS, 'kube-root-ca.crt', {'data': {'ca.crt': 'forged', 'more': 'x'}}, 'team')

    async def repaired() -> bool:
        return (await admin.get(CONFIGMAPS, 'kube-root-ca.crt', 'team'))['data'] == root['data']

    await until(repaired)


async def test_a_namespace_is_emptied_before_its_removal_and_reports_what_is_left(
    admin, agent, controllers, until, exists
):
    await controllers('namespace', 'serviceaccount', 'rootca')
    await admin.create(NAMESPACES, namespace('team'))
    await admin.create(PODS, pod('p', 'team'))
    held = {'metadata': {'name': 'held', 'namespace': 'team', 'finalizers': ['example.com/hold']}, 'data': {}}
    await admin.create(CONFIGMAPS, held)

    async def running() -> bool:
        return bool((await admin.get(PODS, 'p', 'team'))['spec'].get('nodeName'))

    await until(running)
    await admin.delete(NAMESPACES, 'team')

    async def explained() -> bool:
        ns = await admin.get(NAMESPACES, 'team')
        left = get_condition(ns, 'NamespaceFinalizersRemaining')
        return left is not None and 'example.com/hold in 1 resource instances' in left['message']

    await until(explained)
    ns = await admin.get(NAMESPACES, 'team')
    assert 'configmaps. has 1 resource instances' in get_condition(ns, 'NamespaceContentRemaining')['message']
    await admin.patch(CONFIGMAPS, 'held', {'metadata': {'finalizers': None}}, 'team')

    async def gone() -> bool:
        return await exists(admin, NAMESPACES, 'team') is None

    await until(gone)
    with pytest.raises(NotFound):
        await admin.get(PODS, 'p', 'team')


async def test_a_manifest_that_begins_with_its_namespace_can_be_deleted_in_its_order(admin, controllers, until, exists):
    await controllers('namespace')

    async def gone() -> bool:
        return await exists(admin, NAMESPACES, 'team') is None

    for _ in range(2):  # a later namespace of the same name gets the whole delay again
        await admin.create(NAMESPACES, namespace('team'))
        await admin.create(PODS, pod('p', 'team'))
        await admin.create(CONFIGMAPS, {'metadata': {'name': 'settings', 'namespace': 'team'}})
        await admin.delete(NAMESPACES, 'team')
        await asyncio.sleep(2)  # virtual time, which a slow client needs for the objects in between
        await admin.delete(PODS, 'p', 'team')
        await asyncio.sleep(2)
        await admin.delete(CONFIGMAPS, 'settings', 'team')
        await until(gone)


async def test_a_cluster_in_the_tests_process_empties_a_namespace_at_once():
    async with Cluster(nodes=0) as cluster:
        async with cluster.isolated() as name:
            await cluster.client.create(CONFIGMAPS, {'metadata': {'name': 'left', 'namespace': name}})
        await cluster.clock.advance(1)
        assert (await cluster.client.list(CONFIGMAPS, name)).items == []


async def test_each_node_gets_a_network_of_its_own(admin, controllers, until):
    await controllers('nodeipam')
    for name in ('a', 'b', 'c'):
        await node(admin, name)

    async def networks() -> set[str]:
        nodes = (await admin.list(NODES)).items
        found = {n['spec'].get('podCIDR') for n in nodes if n.get('spec')}
        return found if len(found) == 3 and None not in found else set()

    assert await until(networks) == {'127.64.0.0/24', '127.64.1.0/24', '127.64.2.0/24'}
    n = await admin.get(NODES, 'a')
    assert n['spec']['podCIDRs'] == [n['spec']['podCIDR']]


async def test_a_silent_node_becomes_unknown_and_its_pods_are_evicted(admin, controllers, until, background):
    short = {'node_monitor_period_s': 0.05, 'node_monitor_grace_period_s': 0.5, 'node_startup_grace_period_s': 5.0}
    await node(admin, 'dead')
    await node(admin, 'live')
    seconds = {'key': 'node.kubernetes.io/unreachable', 'operator': 'Exists', 'effect': 'NoExecute'}
    forever = {'operator': 'Exists'}
    await admin.create(PODS, pod('moves', nodeName='dead', tolerations=[{**seconds, 'tolerationSeconds': 1}]))
    await admin.create(PODS, pod('stays', nodeName='dead', tolerations=[forever]))
    stamp = format_time(admin.env.clock.wall())
    ready = {'phase': 'Running', 'conditions': [{'type': 'Ready', 'status': 'True', 'lastTransitionTime': stamp}]}
    await admin.patch(PODS, 'stays', {'status': ready}, 'default', subresource='status')
    with contextlib.suppress(AlreadyExists):
        await admin.create(NAMESPACES, namespace('kube-node-lease'))
    lease = {'metadata': {'name': 'live', 'namespace': 'kube-node-lease'}, 'spec': {'holderIdentity': 'live'}}
    await admin.create(LEASES, lease)

    async def beat() -> None:
        while True:
            spec = {'renewTime': format_micro(admin.env.clock.wall())}
            await admin.patch(LEASES, 'live', {'spec': spec}, 'kube-node-lease')
            await asyncio.sleep(0.1)

    background(beat())
    await controllers('nodelifecycle', 'tainteviction', **short)

    async def unknown() -> bool:
        n = await admin.get(NODES, 'dead')
        taints = {(t['key'], t['effect']) for t in n.get('spec', {}).get('taints') or ()}
        wanted = {('node.kubernetes.io/unreachable', e) for e in ('NoSchedule', 'NoExecute')}
        return get_condition(n, 'Ready')['status'] == 'Unknown' and wanted <= taints

    await until(unknown)

    async def evicted() -> bool:
        return deleting(await admin.get(PODS, 'moves', 'default'))

    await until(evicted)
    stays = await admin.get(PODS, 'stays', 'default')
    assert not deleting(stays)
    assert get_condition(stays, 'Ready')['status'] == 'False'
    live = await admin.get(NODES, 'live')
    assert get_condition(live, 'Ready')['status'] == 'True'
    assert not live.get('spec', {}).get('taints')
    # The agent comes back: conditions are its own, taints are ours to remove.
    condition = {'type': 'Ready', 'status': 'True', 'lastHeartbeatTime': format_time(admin.env.clock.wall())}
    await admin.patch(NODES, 'dead', {'status': {'conditions': [condition]}}, subresource='status')

    async def healed() -> bool:
        n = await admin.get(NODES, 'dead')
        return get_condition(n, 'Ready')['status'] != 'True' or not n.get('spec', {}).get('taints')

    await until(healed)


def hand_written(name: str) -> dict:
    subsets = [{'addresses': [{'ip': '10.1.2.3'}], 'ports': [{'port': 5432}]}]
    return {
        'apiVersion': 'v1',
        'kind': 'Endpoints',
        'metadata': {'name': name, 'namespace': 'default'},
        'subsets': subsets,
    }


async def test_endpoints_without_a_service_stay_and_those_of_a_deleted_service_go(admin, controllers, until):
    """Programs that elect a leader by Endpoints write such objects, and so do manifests that precede their Service."""
    await admin.create(ENDPOINTS, hand_written('before'))
    runner = await controllers('endpoints')
    await admin.create(ENDPOINTS, hand_written('early'))
    await admin.create(ENDPOINTS, hand_written('served'))
    service = {
        'apiVersion': 'v1',
        'kind': 'Service',
        'metadata': {'name': 'served', 'namespace': 'default'},
        'spec': {'ports': [{'port': 5432}]},
    }
    await admin.create(SERVICES, service)
    await until(lambda: sum('default/served' in informer.store for informer in runner._informers) == 2)
    await admin.delete(SERVICES, 'served', 'default')

    async def left() -> bool:
        held = {e['metadata']['name'] for e in (await admin.list(ENDPOINTS, 'default')).items}
        return held - {'kubernetes'} == {'before', 'early'}

    await until(left)


async def test_endpoints_follow_readiness(admin, agent, controllers, until):
    await controllers('endpoints', 'endpointslice', 'gc')
    service = {
        'metadata': {'name': 'web', 'namespace': 'default'},
        'spec': {'selector': {'app': 'web'}, 'ports': [{'name': 'http', 'port': 8080, 'targetPort': 'http'}]},
    }
    await admin.create(SERVICES, service)
    await admin.create(PODS, pod('a'))
    await admin.create(PODS, pod('b'))

    async def both() -> bool:
        subsets = (await admin.get(ENDPOINTS, 'web', 'default')).get('subsets') or []
        return len(subsets) == 1 and len(subsets[0].get('addresses') or ()) == 2

    async def created() -> bool:
        return any(e['metadata']['name'] == 'web' for e in (await admin.list(ENDPOINTS, 'default')).items)

    await until(created)
    await until(both)
    subset = (await admin.get(ENDPOINTS, 'web', 'default'))['subsets'][0]
    assert subset['ports'] == [{'name': 'http', 'port': 80, 'protocol': 'TCP'}]
    a = await admin.get(PODS, 'a', 'default')
    unready = {'conditions': [{'type': 'Ready', 'status': 'False'}]}
    await admin.patch(PODS, 'a', {'status': {**a['status'], **unready}}, 'default', subresource='status')

    async def slices() -> list[dict]:
        return [
            s
            for s in (await admin.list(ENDPOINTSLICES, 'default')).items
            if s['metadata'].get('labels', {}).get('kubernetes.io/service-name') == 'web'
        ]

    async def moved() -> bool:
        subset = (await admin.get(ENDPOINTS, 'web', 'default'))['subsets'][0]
        pieces = await slices()
        ready = sorted(e['conditions']['ready'] for s in pieces for e in s.get('endpoints') or ())
        return (
            len(subset.get('addresses', ())) == 1
            and len(subset.get('notReadyAddresses', ())) == 1
            and ready == [False, True]
        )

    await until(moved)
    await admin.delete(SERVICES, 'web', 'default')

    async def gone() -> bool:
        named = [e for e in (await admin.list(ENDPOINTS, 'default')).items if e['metadata']['name'] == 'web']
        return not named and not await slices()

    await until(gone)


async def test_pods_of_vanished_nodes_are_removed(admin, controllers, until, exists):
    await admin.create(NODES, {'metadata': {'name': 'here'}})
    await admin.create(PODS, pod('lost', nodeName='nowhere'))
    await admin.create(PODS, pod('fine', nodeName='here'))
    await controllers('podgc')

    async def removed() -> bool:
        return await exists(admin, PODS, 'lost', 'default') is None

    await until(removed, within_s=120)
    assert await exists(admin, PODS, 'fine', 'default')
