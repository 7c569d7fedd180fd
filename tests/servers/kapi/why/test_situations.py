"""Situations that confuse beginners, staged against the real controllers, scheduler and node agents.

Each test checks the text that `kctl why` prints.
"""

import base64
import ssl
from functools import partial

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kclient.errors import ApiError
from kcore.contracts.holders import HOLDER
from kcore.contracts.localvolumes import STORE_KEY
from kcore.contracts.machines import UID_LABEL
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, NODES, PODS
from kcore.meta.objects import name_of, owner_ref
from tests.support.kapi.lockouts import dead_webhook
from tests.support.kapi.why.stage import PROBE, WEB, Stage, make, pod, service, template, workload

pytestmark = pytest.mark.kubeling

ADMISSION = 'admissionregistration.k8s.io/v1'


def autoscaler(least: int, most: int) -> dict:
    target = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web'}
    spec = {'scaleTargetRef': target, 'minReplicas': least, 'maxReplicas': most}
    return make('HorizontalPodAutoscaler', 'web', 'autoscaling/v2', spec=spec)


@pytest.fixture
async def cluster():
    async with Stage() as stage:
        yield stage


QUOTA = make('ResourceQuota', 'small', spec={'hard': {'pods': '1'}})
APART = {
    'requiredDuringSchedulingIgnoredDuringExecution': [{'labelSelector': WEB, 'topologyKey': 'kubernetes.io/hostname'}]
}
CLAIM = {'accessModes': ['ReadWriteOnce'], 'storageClassName': 'gold', 'resources': {'requests': {'storage': '1Gi'}}}
CPU = {'requests': {'cpu': '100m'}}
SITUATIONS = {
    'unschedulable: cpu': (
        [workload(3, resources={'requests': {'cpu': '3'}})], '5s', 'deploy/web',
        'no node can run it', 'node-1 Insufficient cpu node-2 Insufficient cpu', 'requests 3 cpu', 'has 1 left',
    ),
    'image volume': (
        [pod({'volumes': [{'name': 'v', 'image': {'reference': 'Data'}}]},
             volumeMounts=[{'name': 'v', 'mountPath': '/v'}])],
        '5s', 'pod/x', 'the image "Data" of its volume v has an invalid name',
    ),
    'env file': (
        [pod({'volumes': [{'name': 'v', 'emptyDir': {}}]},
             env=[{'name': 'X', 'valueFrom': {'fileKeyRef': {'volumeName': 'v', 'path': 'env', 'key': 'K'}}}])],
        '5s', 'pod/x', 'no such file', 'An init container has to write that file',
    ),
    'restart rule': (
        [pod(script={'run-for': '1', 'exit-code': '42'}, restartPolicy='Never',
             restartPolicyRules=[{'action': 'Restart', 'exitCodes': {'operator': 'In', 'values': [42]}}])],
        '5s', 'pod/x', 'with code 42', 'matches a rule with the action Restart',
    ),
    'memory limit of the pod': (
        [pod({'resources': {'limits': {'memory': '8Mi'}}}, {'memory': '9Mi'})], '5s', 'pod/x',
        'its pod used more than its memory limit of 8Mi',
    ),
    'unschedulable: selector': (
        [pod({'nodeSelector': {'disk': 'ssd'}})], '5s', 'pod/x', 'NodeAffinity', '`kctl label node NODE disk=ssd`',
    ),
    'unschedulable: anti-affinity': (
        [workload(3, spec={'affinity': {'podAntiAffinity': APART}})], '5s', 'deploy/web',
        'InterPodAffinity', 'Add a node, run fewer replicas', 'Ready pods: 2 of 3',
    ),
    'unschedulable: claim': (
        [make('PersistentVolumeClaim', 'data', spec=CLAIM),
         pod({'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'data'}}]})], '5s', 'pod/x',
        'its StorageClass "gold" does not exist', '"provisioner":"local.kubeling.dev"', 'kctl get storageclasses',
    ),
    'readiness probe': (
        [pod(script={'ready': 'false'}, readinessProbe=PROBE)], '30s', 'pod/x',
        'its readiness probe fails', 'requests /healthz on port 8080',
    ),
    'liveness probe': (
        [pod(script={'live': 'false'}, livenessProbe=PROBE)], '50s', 'pod/x',
        'because its liveness probe failed', 'raise initialDelaySeconds',
    ),
    'out of memory': (
        [pod(script={'memory': '1Gi'}, resources={'limits': {'memory': '64Mi'}})], '30s', 'pod/x',
        'more than its memory limit of 64Mi', 'Raise resources.limits.memory',
    ),
    'crash loop': (
        [pod(script={'run-for': '1', 'exit-code': '127', 'logs': 'a\n\x1b[31mFATAL\x1b[0m: no DB_URL'})], '25s',
        'pod/x', 'with code 127', 'CrashLoopBackOff', 'output: │ a │ FATAL: no DB_URL', 'command does not exist',
        '`kctl logs x -n default -c app`',
    ),
    'quota': ([QUOTA, workload()], '10s', 'deploy/web', 'ResourceQuota small does not allow it', 'raise the quota'),
    'quota, known only from an event': ([QUOTA, workload(kind='StatefulSet')], '10s', 'sts/web', 'ResourceQuota small'),
    'missing Secret in a volume': (
        [pod({'volumes': [{'name': 'v', 'secret': {'secretName': 'tls'}}]},
             volumeMounts=[{'name': 'v', 'mountPath': '/v'}])], '10s', 'pod/x',
        'needs the Secret "tls", which does not exist', 'kctl create secret generic tls',
    ),
    'autoscaler at its maximum': (
        [workload(1, script={'cpu': '900m'}, resources=CPU), autoscaler(1, 2)], '3m', 'deploy/web',
        'maxReplicas stops it at 2', 'its target is 80%', 'Raise spec.maxReplicas',
        'Why 2 replicas?', '1 → 2', 'by horizontalpodautoscaler controller', 'because horizontalpodautoscaler/web',
    ),
    'autoscaler without requests': ([workload(1), autoscaler(1, 2)], '1m', 'hpa/web', 'resources.requests on every'),
    'service: wrong selector': (
        [pod(), service('wbe')], '5s', 'svc/web', 'no endpoints', 'labels app=wbe', 'labels on a pod are app=web',
    ),
    'service: no ready pod': (
        [pod(script={'ready': 'false'}, readinessProbe=PROBE), service()], '30s', 'svc/web',
        'but none is ready', 'pod/x', 'readiness probe fails',
    ),
    'service: wrong port': ([pod(), service(port='http')], '5s', 'svc/web', 'no selected pod has a port named "http"'),
    'ingress without its service': (
        [make('Ingress', 'web', 'networking.k8s.io/v1', spec={
            'ingressClassName': 'other', 'defaultBackend': {'service': {'name': 'web', 'port': {'number': 80}}},
        })], '1s', 'ingress/web', 'IngressClass "other" does not exist', '| kctl apply -f -', 'Service "web" does',
    ),
    'daemon set without nodes': (
        [make('DaemonSet', 'd', 'apps/v1', spec={'selector': WEB, 'template': template({'nodeSelector': {'a': 'b'}})})],
        '2s', 'ds/d', 'fits no node', 'requires a=b',
    ),
    'missing key of a ConfigMap': (
        [make('ConfigMap', 'c'), pod(env=[{'name': 'A', 'valueFrom': {'configMapKeyRef': {'name': 'c', 'key': 'k'}}}])],
        '5s', 'pod/x', 'Add the key k to the ConfigMap default/c',
    ),
    'overlapping selectors': (
        [workload(1), workload(1, 'StatefulSet')], '5s', 'deploy/web', 'pods that belong to statefulset/web',
    ),
    'failed job of a cron job': (
        [make('CronJob', 'j', 'batch/v1', spec={'schedule': '1 * * * *', 'jobTemplate': {'spec': {
            'backoffLimit': 0, 'template': template({'restartPolicy': 'Never'}, {'run-for': '1', 'exit-code': '2'}),
        }}})], '90s', 'cronjob/j', 'The Job has failed', 'with code 2', 'last ran',
    ),
}  # fmt: skip


@pytest.mark.parametrize('situation', SITUATIONS)
async def test_a_situation_is_explained_with_its_remedy(cluster, situation):
    objects, wait, target, *phrases = SITUATIONS[situation]
    await cluster.set_up(*objects, wait=wait)
    await cluster.says(target, *phrases)


async def test_a_resize_that_is_stuck_is_explained(cluster):
    await cluster.set_up(pod(script={'memory': '48Mi'}, resources={'limits': {'memory': '64Mi'}}))
    lower = {'name': 'app', 'resources': {side: {'memory': '32Mi'} for side in ('requests', 'limits')}}
    await cluster.client.patch(
        PODS, 'x', {'spec': {'containers': [lower]}}, 'default', kind='strategic', subresource='resize'
    )
    await cluster.clock.advance('5s')
    await cluster.says('pod/x', 'could not apply the new resources', 'below current usage', 'has to be above')


async def test_the_table_has_every_filter_and_names_nodes_only_to_those_who_may_list_them(cluster):
    await cluster.patch('node/node-1', {'spec': {'taints': [{'key': 'gpu', 'value': 'a', 'effect': 'NoSchedule'}]}})
    await cluster.patch('node/node-2', {'spec': {'unschedulable': True}})
    viewer = {'roleRef': {'kind': 'ClusterRole', 'name': 'view'}, 'subjects': [{'kind': 'User', 'name': 'eve'}]}
    await cluster.set_up(make('RoleBinding', 'eve', 'rbac.authorization.k8s.io/v1', **viewer))
    await cluster.set_up(pod(resources={'requests': {'cpu': '9'}}))
    row = 'ok untolerated taint {gpu: a} Insufficient cpu'
    await cluster.says('pod/x', f'node-1 {row} node-2 unschedulable', 'taint node NODE gpu-', 'kctl uncordon')
    row = row.replace(' {gpu: a}', '(s)')  # the scheduler's own message does not name it either
    text = await cluster.says('pod/x', f'1 node {row}', 'may not list nodes', headers={'Impersonate-User': 'eve'})
    assert 'gpu' not in text
    assert 'node-1' not in text


async def test_a_pull_failure_and_its_back_off_show_the_error_of_the_registry(cluster):
    cluster.image('shop:v9', pull_error='manifest unknown')
    await cluster.apply(pod(image='shop:v9'))
    for reason, words in (('ErrImagePull', 'could not be pulled.'), ('ImagePullBackOff', 'before it tries again')):
        await cluster.eventually('pod/x', f'{{.status.containerStatuses[0].state.waiting.reason}}={reason}')
        await cluster.says('pod/x', '"shop:v9"', words, 'manifest unknown', 'lacks this name or tag')


async def test_a_missing_config_map_is_traced_to_its_deletion(cluster):
    await cluster.apply(make('ConfigMap', 'settings'))
    await cluster.connect('cleanup').delete(CONFIGMAPS, 'settings', 'default')
    await cluster.set_up(pod(envFrom=[{'configMapRef': {'name': 'settings'}}]))
    await cluster.says('pod/x', 'kctl create configmap settings', 'Who deleted configmap/settings?', '(cleanup)')


async def test_the_refusal_of_a_webhook_is_explained_for_a_workload_and_for_a_pod_that_never_was(cluster, authority):
    async def deny(request):
        review = await request.json()
        verdict = {'uid': review['request']['uid'], 'allowed': False, 'status': {'message': 'add a team label'}}
        return web.json_response(review | {'response': verdict})

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('hook', 'hook'))
    server = RawTestServer(deny)
    await server.start_server(ssl=tls)
    async with server:
        bundle = base64.b64encode((authority.directory / 'ca.crt').read_bytes()).decode()
        hook = {
            'name': 'labels.example.com',
            'sideEffects': 'None',
            'admissionReviewVersions': ['v1'],
            'clientConfig': {'url': f'https://127.0.0.1:{server.port}/', 'caBundle': bundle},
            'rules': [{'operations': ['CREATE'], 'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['pods']}],
        }
        await cluster.set_up(make('ValidatingWebhookConfiguration', 'labels', ADMISSION, webhooks=[hook]), workload())
        with pytest.raises(ApiError):
            await cluster.apply(pod())
        for target in ('deploy/web', 'pod/x'):
            await cluster.says(target, 'webhook labels.example.com denied it', 'add a team label', 'Change the object')
        await cluster.delete('validatingwebhookconfiguration/labels')
    await cluster.set_up(pod())
    assert 'webhook' not in await cluster.says('pod/x', 'running and ready')


async def test_a_disruption_budget_explains_a_drain_that_hangs(cluster):
    budget = make('PodDisruptionBudget', 'keep', 'policy/v1', spec={'minAvailable': 1, 'selector': WEB})
    await cluster.set_up(pod({'nodeName': 'node-1'}), budget)
    await cluster.patch('node/node-1', {'spec': {'unschedulable': True}})
    eviction = make('Eviction', 'x', 'policy/v1', metadata={'namespace': 'default'})
    with pytest.raises(ApiError):
        await cluster.client.create(PODS, eviction, subresource='eviction', name='x')
    blocked = 'keep blocks evictions and drains: it requires 1 healthy pod and has 1', 'lower minAvailable'
    await cluster.says('pod/x', 'The eviction by', 'was refused', *blocked)
    await cluster.says('node/node-1', 'cordoned', *blocked, 'Who cordoned it?')


async def test_a_paused_rollout_names_who_paused_it(cluster):
    await cluster.set_up(workload())
    await cluster.connect('release').patch(DEPLOYMENTS, 'web', {'spec': {'paused': True}}, 'default')
    await cluster.set_up(workload(image='httpd'))
    await cluster.says('deploy/web', 'is paused', '0 of 2', 'kctl rollout resume', 'Who paused it?', '(release)')


async def test_a_lost_machine_of_several_is_to_be_removed_with_its_member_and_certificates(cluster):
    await cluster.connect('agent').patch(NODES, 'node-2', {'metadata': {'labels': {UID_LABEL: 'u'}}})
    cluster.nodes['node-2'].crash()
    await cluster.clock.advance('90s')
    await cluster.says('node/node-2', 'node-2 stopped reporting', 'kctl machines remove node-2 --force')


async def test_a_lost_node_explains_its_pods_before_and_after_their_eviction(cluster):
    await cluster.set_up(pod({'nodeName': 'node-2'}))
    cluster.nodes['node-2'].crash()
    await cluster.clock.advance('90s')
    await cluster.says('pod/x', 'node-2 stopped reporting', 'Check the machine', 'kctl delete node/node-2')
    await cluster.clock.advance('5m')
    await cluster.says('pod/x', 'evicted because its node failed', 'by tainteviction controller', 'because node/node-2')
    assert [(await cluster.timeline(name))[-1] for name in ('node-2', 'x')] == ['NodeNotReady', 'Evicted']


async def test_a_preempted_pod_is_explained_after_it_is_gone(cluster):
    spec = {'nodeSelector': {'kubernetes.io/hostname': 'node-1'}}
    big = {'requests': {'cpu': '3'}}
    await cluster.set_up(pod(spec, resources=big), make('PriorityClass', 'high', 'scheduling.k8s.io/v1', value=9))
    await cluster.set_up(workload(1, spec=spec | {'priorityClassName': 'high'}, resources=big))
    await cluster.says('pod/x', 'higher priority', 'was deleted', 'by scheduler', 'because deployment/web: created')


async def test_a_stuck_finalizer_is_found_inside_its_namespace(cluster):
    held = make('ConfigMap', 'held', metadata={'namespace': 'old', 'finalizers': ['example.com/backup']})
    await cluster.apply(make('Namespace', 'old'), held)
    await cluster.delete('namespace/old')
    await cluster.clock.advance('10s')
    await cluster.says(
        'namespace/old',
        'configmap/held',
        'waits for the finalizer "example.com/backup"',
        'added by kubeling-test',
        'kctl patch configmap/held -n old --type json',
        'Who deleted it?',
    )


@pytest.mark.parametrize('is_scheduled', [False, True])
async def test_a_pod_that_a_restore_holds_back_names_the_machine_and_the_safe_way_out(cluster, is_scheduled):
    hold = 'may-still-run-on.kubeling.dev/km2'
    held = pod({} if is_scheduled else {'schedulingGates': [{'name': hold}]})
    held['metadata']['finalizers'] = [hold] if is_scheduled else []
    await cluster.set_up(held)
    if is_scheduled:
        await cluster.delete('pod/x')
        await cluster.clock.advance('60s')
    await cluster.says('pod/x', 'km2 may still run it', 'kctl machines remove km2 --force')


async def test_an_ownership_conflict_names_the_other_manager_and_a_fight_names_both(cluster):
    apply = partial(cluster.connect('ci').patch, DEPLOYMENTS, 'web', workload(1), 'default', kind='apply')
    await cluster.set_up(workload(0))
    with pytest.raises(ApiError):
        await apply(field_manager='ci')
    await cluster.says('deploy/web', 'manager "kubeling-test" owns fields', '.spec.replicas', '--force-conflicts')
    for _ in range(2):
        await apply(field_manager='ci', force=True)
        await cluster.apply(workload(0))
    text = await cluster.says('deploy/web', 'undoing each other in spec.replicas', '(kubeling-test)', '(ci)')
    assert 'was refused' not in text


async def test_every_pod_is_traced_to_the_change_that_a_user_made(cluster):
    await cluster.set_up(workload(3))
    await cluster.set_up(workload(3, image='httpd'), wait='20s')
    names = [name_of(found) for found in await cluster.list('pods')]
    assert len(names) == 3
    for name in names:
        await cluster.says(f'pod/{name}', 'replicaset controller, reconcile', 'deployment controller', 'nginx → httpd')
    await cluster.connect('chaos').delete(PODS, names[0], 'default')
    await cluster.clock.advance('5s')
    (new,) = {name_of(found) for found in await cluster.list('pods')} - set(names)
    await cluster.says(f'pod/{new}', f'because pod/{names[0]}: deletion requested', '(chaos)')
    assert await cluster.timeline('web') == ['RolloutStarted', 'RolloutCompleted'] * 2


async def test_the_cause_of_a_foreign_controller_is_inferred_from_the_owner(cluster):
    await cluster.apply(make('ConfigMap', 'wanted', data={'size': '1'}))
    (owner,) = await cluster.apply(make('ConfigMap', 'wanted', data={'size': '2'}))
    child = pod(script={'run-for': '3'})
    child['metadata'] |= {'namespace': 'default', 'ownerReferences': [owner_ref(owner, CONFIGMAPS)]}
    await cluster.connect('operator').create(PODS, child)
    await cluster.clock.advance('5s')
    await cluster.says('pod/x', '(operator)', 'probably because configmap/wanted: data.size: 1 → 2')
    assert await cluster.timeline('x') == ['Restarted']


async def test_every_object_is_explained_and_a_custom_resource_may_have_any_shape(cluster):
    free = {'openAPIV3Schema': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}}
    versions = [{'name': v, 'served': True, 'storage': v == 'v1', 'schema': free} for v in ('v1', 'v2')]
    spec = {'group': 'x.io', 'scope': 'Namespaced', 'names': {'kind': 'Shop', 'plural': 'shops'}, 'versions': versions}
    await cluster.apply(make('CustomResourceDefinition', 'shops.x.io', 'apiextensions.k8s.io/v1', spec=spec))
    broken = {'conditions': [7, {'type': []}, {'type': 'Ready', 'status': 'False', 'message': 'no stock'}]}
    for shape in ('text', [1], {'conditions': 3, 'replicas': 'x', 'template': 1}, broken):
        await cluster.set_up(make('Shop', 'a', 'x.io/v1', spec=shape, status=shape), wait='2s')
        await cluster.says('shop/a', 'Why was it created?')
    await cluster.says('shop/a', 'reports Ready=False', 'no stock')
    past = await cluster.client.request('GET', '/apis/x.io/v2/shops', params={'asOf': '7s'})
    assert [(shop['apiVersion'], shop['spec']) for shop in (await past.json())['items']] == [('x.io/v2', 'text')]
    daemons = make('DaemonSet', 'd', 'apps/v1', spec={'selector': WEB, 'template': template()})
    old = make('ReplicationController', 'r', spec={'template': template()})
    await cluster.set_up(workload(1), workload(1, 'StatefulSet'), daemons, old, service())
    items = (await cluster.ask('diff', params={'from': '6s', 'namespace': 'default'}))['items']
    assert len(items) > 12
    for ref in (item['object'] for item in items):
        root = 'apis' if '/' in ref['apiVersion'] else 'api'
        answer = await cluster.ask(f'why/{root}/{ref["apiVersion"]}/namespaces/default/{ref["resource"]}/{ref["name"]}')
        assert answer['state'] == 'ok', answer


async def test_a_pod_whose_volume_was_on_a_removed_node_hears_how_to_get_it_back_or_give_it_up():
    size = {'accessModes': ['ReadWriteOnce'], 'storageClassName': ''}
    rule = {'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': ['km3']}
    affinity = {'required': {'nodeSelectorTerms': [{'matchExpressions': [rule]}]}}
    volume = size | {'capacity': {'storage': '1Gi'}, 'local': {'path': '/data'}, 'nodeAffinity': affinity}
    async with Stage() as stage:
        await stage.set_up(
            make('PersistentVolume', 'v', spec=volume),
            make('PersistentVolumeClaim', 'data', spec=size | {'resources': {'requests': {'storage': '1Gi'}}}),
            pod({'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'data'}}]}),
        )
        await stage.says(
            'pod/x', 'is no longer in the cluster', 'hostname=km3', 'join that machine', 'give the data up'
        )


async def test_a_pod_whose_host_path_volume_lies_on_another_machine_hears_how_to_start_without_it():
    size = {'accessModes': ['ReadWriteOnce'], 'storageClassName': ''}
    volume = size | {'capacity': {'storage': '1Gi'}, 'hostPath': {'path': '/data'}}
    here = {STORE_KEY: 'here'}
    claimed = [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'data'}}]
    async with Stage() as stage:
        await stage.client.create(NODES, {'metadata': {'name': 'real', 'labels': here}})
        await stage.set_up(
            make('PersistentVolume', 'v', metadata={'annotations': {HOLDER: 'there'}}, spec=volume),
            make('PersistentVolumeClaim', 'data', spec=size | {'resources': {'requests': {'storage': '1Gi'}}}),
            pod({'volumes': claimed, 'nodeSelector': here}),
        )
        await stage.says('pod/x', 'has its files on one machine', f'kctl annotate pv NAME {HOLDER}-')


async def test_a_webhook_that_refuses_leases_is_named_for_what_their_holders_would_do(cluster):
    holders = {'node/node-1': 'The node agent', 'deploy/web': 'The controller manager', 'pod/x': 'The scheduler'}
    await cluster.apply(dead_webhook('leases'))
    await cluster.clock.advance('1m')
    await cluster.apply(workload(), pod({'nodeSelector': {'no': 'node'}}))
    # A test cluster holds no election, so the test writes these Leases.
    leases = [
        make('Lease', name, 'coordination.k8s.io/v1', metadata={'namespace': 'kube-system'})
        for name in ('kube-controller-manager', 'kube-scheduler')
    ]
    for lease in leases:
        with pytest.raises(ApiError):
            await cluster.apply(lease)
    for target, holder in holders.items():
        await cluster.says(target, f'{holder} cannot renew its Lease', 'webhook down.example.com')
    await cluster.delete('validatingwebhookconfiguration/down')
    await cluster.set_up(*leases, wait='1m')
    for target in holders:
        assert 'webhook' not in await cluster.says(target)


@pytest.mark.parametrize(
    ('message', 'phrases'),
    [
        ('The node was low on resource: inodes.', ('too few free inodes', 'data directory of node-2', 'df -i')),
        ('The node was low on resource: ephemeral-storage.', ('too little free space', 'df -h')),
        ('The node was low on resource: pids.', ('too few free process IDs', 'kernel.pid_max')),
        ('The node was low on resource: memory.', ('Set requests and limits',)),
        ('Pod was rejected: The node had condition: [DiskPressure].', ('kctl why node/node-2',)),
    ],
)
async def test_the_advice_after_an_eviction_fits_what_the_node_lacked(cluster, message, phrases):
    await cluster.set_up(pod({'nodeName': 'node-2'}))
    cluster.nodes['node-2'].crash()
    status = {'phase': 'Failed', 'reason': 'Evicted', 'message': message}
    await cluster.client.patch(PODS, 'x', {'status': status}, 'default', subresource='status')
    await cluster.says('pod/x', 'The pod was evicted', *phrases)


async def test_a_container_that_a_power_cut_has_ended_is_lost_and_has_no_exit_code_of_its_own(cluster):
    await cluster.set_up(pod({'nodeName': 'node-2', 'restartPolicy': 'Never'}))
    cluster.nodes['node-2'].crash()
    cluster.nodes['node-2'].restart()
    await cluster.clock.advance('5s')
    end = (await cluster.get('pod/x'))['status']['containerStatuses'][0]['state']['terminated']
    assert (end['reason'], end['exitCode']) == ('Unknown', 255)
    await cluster.says('pod/x', 'was lost, for example in a restart of its machine')
