"""The node simulator with its own rights, against the real API server, controllers and scheduler in virtual time."""

import asyncio
import gc
from collections import Counter

import pytest

from kapi import errors
from kapi.server.handlers import proxy
from kapi.server.kubelet import url_of
from kclient.catchup import caught_up
from kclient.errors import Forbidden, Unavailable
from kclient.events import _Known
from kcontrol.expectations import _Expected
from kcontrol.kinds import DAEMONSETS, JOBS, STATEFULSETS
from kcore.contracts import simulation
from kcore.meta.addresses import internal_ips, pod_ips
from kcore.meta.devices import RESOURCESLICES
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, ENDPOINTSLICES, EVENTS, LEASES, NODES, PODS, SECRETS, SERVICES
from kcore.meta.objects import get_path, is_pod_ready, name_of
from knode.fleet.life import Life
from knode.network.proxy.plan import usable_addresses
from knode.pods.statuses import _Reported
from kubeling.cluster.lifecycle.simulated import delete_surplus
from kubeling.cluster.reports.progress import Progress
from tests.lab.localcluster import workload
from tests.support.knode.fleet.simulator import with_fleet
from tests.support.knode.gaps import NodeGaps, assert_reported

PROBE = {'tcpSocket': {'port': 80}, 'periodSeconds': 2}


@with_fleet()
async def test_caught_up_waits_for_the_simulator(fleet):
    fleet.plane.cluster.faults.add(watch='delay', delay='2s', resource='nodes', user=simulation.SIMULATOR_USER)
    await fleet.annotate(NODES, 'simulated-1', 'state', 'NotReady')
    assert (await fleet.condition(1))['status'] == 'True'
    await caught_up(fleet.api)
    assert (await fleet.condition(0))['status'] == 'False'


@with_fleet()
async def test_a_pod_is_refused_only_for_labels_that_its_node_has_in_the_api(fleet):
    fleet.plane.cluster.faults.add(watch='hold', resource='nodes', user=simulation.SIMULATOR_USER)
    await fleet.api.patch(NODES, 'simulated-1', {'metadata': {'labels': {'zone': 'a'}}})
    for zone in 'ab':
        await fleet.run(zone, nodeSelector={'zone': zone})
    assert await fleet.shown(1) == {'a': '1/1 Running 0', 'b': '0/1 NodeAffinity 0'}


@with_fleet()
async def test_a_simulated_node_costs_two_writes_and_a_pod_one_and_rare_heartbeats_keep_them_ready(fleet):
    assert not [path for agent, _, path in fleet.plane.written if agent == 'manager' and 'serviceaccounts' not in path]
    await fleet.run('p')
    assert await fleet.shown(1) == {'p': '1/1 Running 0'}
    assert Counter(fleet.writes()) == {'POST nodes': 3, 'POST leases': 3, 'PATCH status': 1}
    nodes = (await fleet.api.list(NODES)).items
    assert len({node['metadata']['labels']['topology.kubernetes.io/zone'] for node in nodes}) == 3
    await asyncio.sleep(700)
    assert (await fleet.api.list(NODES)).items == nodes
    assert 9 <= len(fleet.writes()) <= 27


@with_fleet(ip_families=('IPv6', 'IPv4'))
async def test_a_simulated_node_and_its_pods_have_both_ip_families_also_after_a_change_of_status(fleet):
    await fleet.run('p', nodeName='simulated-1')
    assert await fleet.shown(1) == {'p': '1/1 Running 0'}
    assert [*map(pod_ips, (await fleet.api.list(PODS)).items)] == [['fa00:0:0:1::2', '250.0.1.2']]
    await fleet.annotate(NODES, 'simulated-1', 'state', 'NotReady')
    assert (await fleet.condition(1))['status'] == 'False'
    assert internal_ips(await fleet.api.get(NODES, 'simulated-1')) == ['fa00:0:0:1::1', '250.0.1.1']


INIT = {'initContainers': [{'name': 'init', 'image': 'i'}]}
SIDECAR = {'initContainers': [{'name': 'side', 'image': 'i', 'restartPolicy': 'Always'}]}
POST_START = {'lifecycle': {'postStart': {'sleep': {'seconds': 8}}}}
NEVER = {'restartPolicy': 'Never'}
LIVES = {
    # name: script, container, spec; then its row after 3 s and after 16 s
    'slow': ({'start-delay': '8'}, {}, {}, '0/1 ContainerCreating 0', '1/1 Running 0'),
    'warm': ({'ready-after': '8'}, {}, {}, '0/1 Running 0', '1/1 Running 0'),
    'done': ({'run-for': '8'}, {}, NEVER, '1/1 Running 0', '0/1 Completed 0'),
    'crash': ({'run-for': '1', 'exit-code': '3'}, {}, {}, '0/1 CrashLoopBackOff 1', '0/1 CrashLoopBackOff 2'),
    'init': ({'run-for.init': '8'}, {}, INIT, '0/1 Init:0/1 0', '1/1 Running 0'),
    'quick-init': ({}, {}, INIT, '1/1 Running 0', '1/1 Running 0'),
    'sidecar': ({'run-for.main': '8'}, {}, SIDECAR | NEVER, '2/2 Running 0', '0/2 Completed 0'),
    'typo': ({'run-for': 'soon'}, {}, NEVER, '0/1 StartError 0', '0/1 StartError 0'),
    'dead': ({'live': 'false'}, {'livenessProbe': PROBE | {'periodSeconds': 5}}, {}, '1/1 Running 0', '1/1 Running 1'),
    'stuck': ({'live': 'false'}, {'startupProbe': PROBE | {'periodSeconds': 4}}, NEVER, '0/1 Running 0', '0/1 Error 0'),
    'probed': ({}, {'readinessProbe': PROBE | {'initialDelaySeconds': 8}}, {}, '0/1 Running 0', '1/1 Running 0'),
    'hook': ({}, POST_START, {}, '0/1 ContainerCreating 0', '1/1 Running 0'),
    'late': ({}, {}, {'activeDeadlineSeconds': 8}, '1/1 Running 0', '0/1 Error 0'),
    'oom': ({'memory': '2G'}, {'resources': {'limits': {'memory': '1G'}}}, NEVER, *['0/1 OOMKilled 0'] * 2),
    'huge': ({}, {'resources': {'requests': {'cpu': '33'}}}, {}, *['0/1 OutOfcpu 0'] * 2),
}  # fmt: skip


@with_fleet()
async def test_pods_follow_their_scripts_across_a_restart_that_writes_nothing(fleet):
    for name, (script, container, spec, *_) in LIVES.items():
        await fleet.run(name, script, container, **spec)
    assert await fleet.shown(3) == {name: life[3] for name, life in LIVES.items()}
    fleet.writes()
    await fleet.start()
    assert fleet.writes() == []
    assert await fleet.shown(12) == {name: life[4] for name, life in LIVES.items()}
    await fleet.run('new')
    await asyncio.sleep(1)
    addresses = [pod['status']['podIP'] for pod in (await fleet.pods()).values() if pod['status']['phase'] == 'Running']
    assert len(addresses) == len({*addresses})
    await fleet.api.delete_collection(PODS, 'default')
    assert await fleet.shown(1) == {}


@with_fleet()
async def test_a_running_pod_follows_changes_of_its_readiness_gate_annotations_image_and_resources(fleet):
    await fleet.run('p', readinessGates=[{'conditionType': 'a.io/b'}])
    await asyncio.sleep(1)
    assert not is_pod_ready((await fleet.pods())['p'])
    for subresource, patch in {
        'status': {'status': {'conditions': [{'type': 'a.io/b', 'status': 'True'}]}},
        None: {'spec': {'containers': [{'name': 'main', 'image': 'other'}]}},
        'resize': {'spec': {'containers': [{'name': 'main', 'resources': {'requests': {'cpu': '2'}}}]}},
    }.items():
        await fleet.api.patch(PODS, 'p', patch, 'default', kind='strategic', subresource=subresource)
        await asyncio.sleep(1)
        pod = (await fleet.pods())['p']
        assert is_pod_ready(pod)
    assert pod['status']['containerStatuses'][0]['resources']['requests']['cpu'] == '2'
    await fleet.annotate(PODS, 'p', 'ready', 'false')
    assert await fleet.shown(1) == {'p': '0/1 Running 1'}


@with_fleet()
async def test_a_deleted_pod_takes_its_time_up_to_the_grace_period(fleet):
    await fleet.run('quick')
    await fleet.run('slow', {'stop-for': '5'}, {'lifecycle': {'preStop': {'sleep': {'seconds': 5}}}})
    await fleet.run('deaf', {'stop-for': '1h'})
    await asyncio.sleep(1)
    await fleet.api.delete_collection(PODS, 'default')
    assert [[*await fleet.shown(s)] for s in (9, 2, 18, 2)] == [['deaf', 'slow'], ['deaf'], ['deaf'], []]


@with_fleet()
async def test_a_node_fails_and_recovers_by_its_annotation(fleet):
    await fleet.run('p')
    await asyncio.sleep(1)
    for state, usual_s, ready in (('Unreachable', 48, 'Unknown'), ('NotReady', 0, 'False'), ('oops', 0, 'False')):
        await fleet.annotate(NODES, 'simulated-1', 'state', state)
        assert not usual_s or (await fleet.condition(usual_s))['status'] == 'True'
        failed = await fleet.condition(4)
        assert failed['status'] == ready
        assert not usual_s or not is_pod_ready((await fleet.pods())['p'])
        await fleet.annotate(NODES, 'simulated-1', 'state', None)
        assert (await fleet.condition(1))['status'] == 'True'
        assert is_pod_ready((await fleet.pods())['p'])
        assert not get_path(await fleet.api.get(NODES, 'simulated-1'), 'spec.taints')
    assert 'must be one of Ready, NotReady, Unreachable' in failed['message']
    await fleet.annotate(NODES, 'simulated-1', 'state', 'Unreachable')
    assert await fleet.shown(400) == {'p': '1/1 Terminating 0'}
    await fleet.annotate(NODES, 'simulated-1', 'state', 'DiskPressure')
    assert (await fleet.condition(1, 'DiskPressure'))['status'] == 'True'
    assert await fleet.pods() == {}


@with_fleet()
async def test_a_restart_applies_changed_settings_and_a_changed_node_count(fleet):
    await fleet.start(2, taint=True, cpu='4000m')
    await delete_surplus(fleet.api, 2, Progress(fleet.plane.env))
    await fleet.run('p', nodeName='')
    assert await fleet.shown(1) == {'p': '0/1 Pending 0'}
    assert [node['status']['allocatable']['cpu'] for node in (await fleet.api.list(NODES)).items] == ['4', '4']
    await fleet.start(2)
    assert await fleet.shown(12) == {'p': '1/1 Running 0'}
    await fleet.start(1001, number=2)
    await fleet.run('far', nodeName='simulated-1001')
    await fleet.run('near')
    assert await fleet.shown(1) == {'p': '1/1 Running 0', 'far': '1/1 Running 0', 'near': '0/1 Pending 0'}


def alive(*kinds: type) -> int:
    gc.collect()
    return sum(type(thing) in kinds for thing in gc.get_objects())


@with_fleet(everything=True)
async def test_all_workloads_run_and_leave_nothing_behind(fleet):
    before = alive(Life, _Reported, _Expected)
    claim = {'metadata': {'name': 'd'}, 'spec': {'accessModes': ['ReadWriteOnce']}}
    claim['spec']['resources'] = {'requests': {'storage': '1Gi'}}
    job = workload('job', script={'run-for': '1'}, completions=2, manualSelector=True)
    job['spec']['template']['spec'] |= NEVER
    made = {
        DEPLOYMENTS: (workload('web', replicas=2), 'availableReplicas', 2),
        STATEFULSETS: (workload('db', replicas=2, volumeClaimTemplates=[claim]), 'readyReplicas', 2),
        DAEMONSETS: (workload('daemon'), 'numberReady', 3),
        JOBS: (job, 'succeeded', 2),
    }
    for resource, (obj, *_) in made.items():
        await fleet.api.create(resource, obj)
    await fleet.api.create(SERVICES, workload('web') | {'spec': {'selector': {'app': 'web'}, 'ports': [{'port': 80}]}})
    await asyncio.sleep(30)
    slices = (await fleet.api.list(ENDPOINTSLICES, label_selector='kubernetes.io/service-name=web')).items
    assert [endpoint['conditions']['ready'] for endpoint in slices[0]['endpoints']] == [True, True]
    assert usable_addresses('', slices) == []
    for resource, (obj, field, count) in made.items():
        assert (await fleet.api.get(resource, name_of(obj), 'default'))['status'].get(field) == count
        await fleet.api.delete(resource, name_of(obj), 'default', propagation='Background')
    await fleet.api.create(DEPLOYMENTS, workload('brief', replicas=30))
    while not (await fleet.api.list(PODS, label_selector='app=brief')).items:
        pass
    await fleet.api.delete(DEPLOYMENTS, 'brief', 'default')
    assert await fleet.shown(10) == {}
    assert alive(Life, _Reported, _Expected) <= before


@with_fleet()
async def test_the_changes_of_a_large_replicaset_are_merged(fleet):
    await fleet.api.create(DEPLOYMENTS, workload('web', replicas=50))
    names = await fleet.shown(2)
    fleet.writes()
    for name in names:
        await fleet.annotate(PODS, name, 'ready', 'false')
        await asyncio.sleep(0.01)
    await asyncio.sleep(1)
    assert (await fleet.api.get(DEPLOYMENTS, 'web', 'default'))['status']['unavailableReplicas'] == 50
    assert len(fleet.writes('manager')) < 15


@with_fleet()
async def test_top_shows_the_scripted_usage(fleet):
    for name in 'ab':
        await fleet.run(name, {'cpu': '250m', 'memory': '1Gi'})
    await asyncio.sleep(1)
    nodes, pods = [await fleet.api._json('GET', f'/apis/metrics.k8s.io/v1beta1/{kind}') for kind in ('nodes', 'pods')]
    assert [node['usage']['cpu'] for node in nodes['items']] == ['500m', '0', '0']
    assert pods['items'][1]['containers'] == [{'name': 'main', 'usage': {'cpu': '250m', 'memory': '1Gi'}}]


def test_the_api_server_has_no_address_for_a_simulated_node_or_pod():
    with pytest.raises(errors.BadRequest, match='node simulated-7 is simulated'):
        url_of({'metadata': {'name': 'simulated-7'}, 'spec': {'podCIDR': '250.0.7.0/24'}})
    with pytest.raises(errors.BadRequest, match='accepts no connections'):
        proxy._reachable(simulation.simulated_address(7, 2))


@with_fleet()
async def test_the_simulator_has_no_rights_to_real_nodes_or_their_pods(fleet):
    await fleet.api.create(NODES, {'metadata': {'name': 'real'}})
    await fleet.run('p', nodeName='real')
    for request in (
        fleet.own.create(NODES, {'metadata': {'name': 'other'}}),
        fleet.own.patch(NODES, 'real', {'spec': {'unschedulable': True}}),
        fleet.own.patch(PODS, 'p', {'status': {'message': 'x'}}, 'default', subresource='status'),
        fleet.own.delete(PODS, 'p', 'default'),
        fleet.own.create(LEASES, {'metadata': {'name': 'real', 'namespace': 'kube-node-lease'}}),
        fleet.own.create(LEASES, {'metadata': {'name': 'simulated-1', 'namespace': 'kube-system'}}),
        fleet.own.list(SECRETS),
    ):
        with pytest.raises(Forbidden):
            await request


@with_fleet()
async def test_a_real_node_with_the_name_of_a_simulated_one_stays_real(fleet):
    name = 'simulated-4'
    status = {'addresses': [{'type': 'InternalIP', 'address': '127.0.0.9'}]}
    await fleet.api.create(NODES, {'metadata': {'name': name}, 'status': status})
    await fleet.run('p', nodeName=name)
    await fleet.start(5)
    await fleet.api.create(NODES, {'metadata': {'name': 'real'}})
    assert await fleet.shown(1) == {'p': '0/1 Pending 0'}
    node, other = [await fleet.api.get(NODES, each) for each in (name, 'real')]
    assert url_of(node).startswith('https://127.0.0.9:')
    assert node['spec']['podCIDR'] != other['spec']['podCIDR']
    assert node['metadata']['annotations'] == other['metadata']['annotations']
    for request in (
        fleet.own.patch(NODES, name, {'metadata': {'labels': {simulation.SIMULATED: 'true'}}}),
        fleet.own.delete(PODS, 'p', 'default'),
        fleet.own.create(LEASES, {'metadata': {'name': name, 'namespace': 'kube-node-lease'}}),
    ):
        with pytest.raises(Forbidden):
            await request


@with_fleet()
async def test_a_log_search_asks_only_the_real_nodes(fleet):
    await fleet.api.create(NODES, {'metadata': {'name': 'simulated-4'}})  # it has no address
    with pytest.raises(Unavailable, match='node simulated-4'):
        await fleet.api._json('GET', '/loki/api/v1/query_range', params={'query': '{pod="p"}'})


@with_fleet(everything=True)
async def test_event_recorders_forget_deleted_objects(fleet):
    await asyncio.sleep(10)
    before = alive(_Known)
    await fleet.api.create(DEPLOYMENTS, workload('web', replicas=5))
    await asyncio.sleep(5)
    assert len((await fleet.api.list(EVENTS)).items) > 10
    await fleet.api.delete(DEPLOYMENTS, 'web', 'default')
    assert await fleet.shown(5) == {}
    assert alive(_Known) <= before


@with_fleet()
async def test_a_restart_of_all_containers_goes_on_after_a_restart_of_the_simulator(fleet):
    rules = [{'action': 'RestartAllContainers', 'exitCodes': {'operator': 'In', 'values': [88]}}]
    inits = [
        {'name': 'side', 'image': 'i', 'restartPolicy': 'Always', 'restartPolicyRules': rules},
        *INIT['initContainers'],
    ]
    script = {'run-for.side': '30', 'exit-code.side': '88', 'run-for.init': '8'}
    await fleet.run('p', script, initContainers=inits, nodeName='', **NEVER)
    await asyncio.sleep(34)
    assert (
        get_path((await fleet.pods())['p'], 'status.containerStatuses')[0]['state']['waiting']['reason']
        == 'RestartingAllContainers'
    )
    await fleet.start()
    await asyncio.sleep(10)
    status = (await fleet.pods())['p']['status']
    assert [s['restartCount'] for s in (*status['initContainerStatuses'], *status['containerStatuses'])] == [1, 1, 1]
    assert (status['phase'], status['observedGeneration']) == ('Running', 1)
    assert 'ExtendWebSocketsToKubelet' not in (await fleet.api.get(NODES, 'simulated-1'))['status']['declaredFeatures']


@with_fleet()
async def test_a_simulated_pod_keeps_a_memory_limit_until_it_uses_less_and_is_killed_above_it(fleet):
    await fleet.run(
        'p',
        {'memory': '48Mi'},
        {'resources': {}},
        resources={'requests': {'memory': '8Mi'}, 'limits': {'memory': '64Mi'}},
    )
    await asyncio.sleep(1)
    lower = {'spec': {'resources': {'limits': {'memory': '32Mi'}}}}
    await fleet.api.patch(PODS, 'p', lower, 'default', kind='strategic', subresource='resize')
    for memory, most, state in (('48Mi', '64Mi', 'running'), ('16Mi', '32Mi', 'running'), ('40Mi', '32Mi', 'waiting')):
        await fleet.annotate(PODS, 'p', 'memory', memory)
        await asyncio.sleep(3)
        status = (await fleet.pods())['p']['status']
        assert (status['resources']['limits'], [*status['containerStatuses'][0]['state']]) == (
            {'memory': most},
            [state],
        )


@with_fleet()
async def test_simulated_nodes_have_the_devices_of_the_simulators_last_start(fleet):
    async def published(**settings):
        await fleet.start(**settings)
        specs = (part['spec'] for part in (await fleet.api.list(RESOURCESLICES)).items)
        return [(spec['nodeName'], len(spec['devices']), spec['pool']['generation']) for spec in specs]

    assert await published(devices='gpu=2') == [(f'simulated-{n}', 2, 1) for n in (1, 2, 3)]
    assert await published(devices=[{'name': 'gpu', 'count': 8, 'nodes': ['*-2']}]) == [('simulated-2', 8, 2)]
    assert await published() == []


def test_a_pod_that_starts_on_a_simulated_node_is_a_gap(tmp_path):
    gaps = NodeGaps(tmp_path)

    @with_fleet(gap_dir=tmp_path / 'node-1')
    async def scenario(fleet):
        assert_reported(gaps, '')
        await fleet.run('web')
        assert await fleet.shown(5) == {'web': '1/1 Running 0'}
        assert_reported(gaps, 'simulated-pods: pods became ready without running their images (default/web)')

    scenario()


@with_fleet()
async def test_a_pod_waits_for_the_config_maps_secrets_and_keys_that_it_needs(fleet):
    async def messages():
        states = {name: pod['status']['containerStatuses'][0]['state'] for name, pod in (await fleet.pods()).items()}
        return {name: state['waiting']['message'] for name, state in states.items() if 'waiting' in state}

    mounted = {'volumeMounts': [{'name': 'v', 'mountPath': '/v'}]}
    item = {'name': 'c', 'items': [{'key': 'k', 'path': 'k'}]}
    await fleet.run('all', container={'envFrom': [{'configMapRef': {'name': 'c'}}]})
    await fleet.run('one', container={'env': [{'name': 'K', 'valueFrom': {'secretKeyRef': {'name': 's', 'key': 'k'}}}]})
    await fleet.run('files', container=mounted, volumes=[{'name': 'v', 'secret': {'secretName': 's'}}])
    await fleet.run('item', container=mounted, volumes=[{'name': 'v', 'projected': {'sources': [{'configMap': item}]}}])
    await fleet.run('optional', container={'envFrom': [{'secretRef': {'name': 's', 'optional': True}}]})
    await fleet.run('unmounted', volumes=[{'name': 'v', 'configMap': {'name': 'c'}}])
    assert await fleet.shown(5) == {
        **dict.fromkeys(('all', 'one'), '0/1 CreateContainerConfigError 0'),
        **dict.fromkeys(('files', 'item'), '0/1 ContainerCreating 0'),
        **dict.fromkeys(('optional', 'unmounted'), '1/1 Running 0'),
    }
    assert (await messages())['files'] == 'MountVolume.SetUp failed for volume "v" : secret "s" not found'
    fleet.writes()
    await asyncio.sleep(30)
    assert [write for write in fleet.writes() if write.endswith('status')] == []

    for resource, name in ((CONFIGMAPS, 'c'), (SECRETS, 's')):
        await fleet.api.create(resource, {'metadata': {'name': name, 'namespace': 'default'}})
    await asyncio.sleep(11)
    assert await messages() == {
        'one': "couldn't find key k in Secret default/s",
        'item': 'MountVolume.SetUp failed for volume "v" : configmap references non-existent config key: k',
    }
    for resource, name in ((CONFIGMAPS, 'c'), (SECRETS, 's')):
        await fleet.api.patch(resource, name, {'data': {'k': 'YQ=='}}, 'default')
    assert set((await fleet.shown(11)).values()) == {'1/1 Running 0'}


@with_fleet()
async def test_a_container_restarts_only_while_its_secret_exists_and_a_waiting_pod_can_be_deleted(fleet):
    await fleet.api.create(SECRETS, {'metadata': {'name': 's', 'namespace': 'default'}})
    await fleet.run('p', {'run-for': '20s'}, {'envFrom': [{'secretRef': {'name': 's'}}]})
    assert await fleet.shown(35) == {'p': '1/1 Running 1'}
    await fleet.api.delete(SECRETS, 's', 'default')
    assert await fleet.shown(60) == {'p': '0/1 CreateContainerConfigError 1'}
    await fleet.api.delete(PODS, 'p', 'default')
    assert await fleet.shown(5) == {}
