"""The scenarios of the search: what users ordinarily do. Together they reach each step that cannot be undone."""

from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

from kcore.contracts.localvolumes import DRIVER
from kcore.contracts.simulation import SCRIPT_PREFIX
from kcore.meta.objects import Obj, name_of
from tests.support.sim.search.user import Step

BASIC = 'serviceaccount', 'nodeipam', 'nodelifecycle', 'gc', 'podgc'
STORAGE = (
    *('persistentvolumeclaimbinder', 'persistentvolumebinder', 'pvcprotection', 'pvprotection'),
    *('volumeprovisioner', 'volumerecycler', 'localvolume', 'storagecapacity'),
)


class Scenario(NamedTuple):
    name: str
    controllers: Sequence[str]
    given: Sequence[Step]
    """The steps before the search begins."""
    steps: Sequence[Step]
    nodes: int = 1
    devices: str = ''


apply = partial(Step, 'apply')
patch = partial(Step, 'patch')
delete = partial(Step, 'delete')


def manifest(kind: str, name: str, namespace: str = 'default', metadata: Obj | None = None, **fields: Any) -> Obj:
    """kind: such as `Pod` or `apps/Deployment`."""
    group, _, kind = kind.rpartition('/')
    place = {'name': name, 'namespace': namespace} if namespace else {'name': name}
    return {'apiVersion': f'{group}/v1'.lstrip('/'), 'kind': kind, 'metadata': place | (metadata or {}), **fields}


def template(app: str, *, run_for_s: int = 0, cpu: str = '0', image: str = 'app:1', **spec: Any) -> Obj:
    """A pod template whose container takes half a second to stop."""
    script = {f'{SCRIPT_PREFIX}stop-for': '0.5'} | ({f'{SCRIPT_PREFIX}run-for': str(run_for_s)} if run_for_s else {})
    container = {'name': 'main', 'image': image, 'resources': {'requests': {'cpu': cpu}}}
    spec = {'containers': [container], 'automountServiceAccountToken': False, **spec}
    return {'metadata': {'labels': {'app': app}, 'annotations': script}, 'spec': spec}


def pod(name: str, namespace: str = 'default', **options: Any) -> Obj:
    return manifest('Pod', name, namespace, **template(name, **options))


def workload(kind: str, name: str, **spec: Any) -> Obj:
    defaults = {'selector': {'matchLabels': {'app': name}}, 'template': template(name)}
    return manifest(f'apps/{kind}', name, spec=defaults | spec)


def scale(obj: Obj, replicas: int) -> Step:
    return patch(obj, {'spec': {'replicas': replicas}})


def update(obj: Obj) -> Step:
    return patch(obj, {'spec': {'template': template(name_of(obj), image='app:2')}}, pause_s=3)


def claim_spec(storage_class: str, **more: Any) -> Obj:
    size = {'requests': {'storage': '1Gi'}}
    return {'accessModes': ['ReadWriteOnce'], 'resources': size, 'storageClassName': storage_class, **more}


def claim(storage_class: str) -> Obj:
    return manifest('PersistentVolumeClaim', 'data', spec=claim_spec(storage_class))


def volume(name: str, storage_class: str, policy: str, metadata: Obj | None = None, **more: Any) -> Obj:
    spec = {'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': '1Gi'}, 'hostPath': {'path': f'/disks/{name}'}}
    spec |= {'storageClassName': storage_class, 'persistentVolumeReclaimPolicy': policy}
    return manifest('PersistentVolume', name, '', metadata, spec=spec | more)


def storage_class(name: str, provisioner: str, **fields: Any) -> Obj:
    return manifest('storage.k8s.io/StorageClass', name, '', provisioner=provisioner, **fields)


def database(replicas: int, policy: str) -> Obj:
    claims = [{'metadata': {'name': 'data'}, 'spec': claim_spec('standard')}]
    retention = {'whenDeleted': policy, 'whenScaled': policy}
    spec = {'volumeClaimTemplates': claims, 'persistentVolumeClaimRetentionPolicy': retention}
    return workload('StatefulSet', 'db', replicas=replicas, **spec)


def owned(name: str, *owners: str) -> Obj:
    references = [
        {
            'apiVersion': 'v1',
            'kind': 'ConfigMap',
            'name': o,
            'uid': f'uid of configmaps/{o}',
            'blockOwnerDeletion': True,
        }
        for o in owners
    ]
    return manifest('Secret', name, metadata={'ownerReferences': references})


WEB = workload('Deployment', 'web', replicas=1, revisionHistoryLimit=0)
DAEMON = workload('DaemonSet', 'daemon')
DB = database(1, 'Delete')
KEPT_DB = database(1, 'Retain')
TOLERANT = template('db', tolerations=[{'operator': 'Exists', 'effect': 'NoExecute', 'tolerationSeconds': 1}])
PLAIN_DB = workload('StatefulSet', 'db', replicas=1, template=TOLERANT)
TASK = {'template': template('task', run_for_s=1, restartPolicy='Never')}
JOB = manifest('batch/Job', 'task', spec=TASK | {'ttlSecondsAfterFinished': 2})
CRON = manifest(
    'batch/CronJob',
    'cron',
    spec={'schedule': '* * * * *', 'successfulJobsHistoryLimit': 0, 'jobTemplate': {'spec': TASK}},
)
CLAIM = claim('standard')
WRITER = pod('writer', volumes=[{'name': 'data', 'persistentVolumeClaim': {'claimName': 'data'}}])
BINDING = {'claimRef': {'namespace': 'default', 'name': 'data', 'uid': 'uid of persistentvolumeclaims/data'}}
PROVISIONED = {'annotations': {'pv.kubernetes.io/provisioned-by': 'example.com/disks'}}
STATIC = volume('disk', 'manual', 'Retain')
SCRATCH = pod(
    'scratch', volumes=[{'name': 'tmp', 'ephemeral': {'volumeClaimTemplate': {'spec': claim_spec('standard')}}}]
)
GPU = {'devices': {'requests': [{'name': 'gpu', 'exactly': {'deviceClassName': 'gpu.kubeling.dev'}}]}}
GPU_CLAIM = manifest('resource.k8s.io/ResourceClaim', 'gpu', spec=GPU)
GPU_TEMPLATE = manifest('resource.k8s.io/ResourceClaimTemplate', 'gpu', spec={'spec': GPU})
TRAINER = pod('trainer', resourceClaims=[{'name': 'gpu', 'resourceClaimTemplateName': 'gpu'}])
SHARER = pod('sharer', resourceClaims=[{'name': 'gpu', 'resourceClaimName': 'gpu'}])
TEAM = manifest('Namespace', 'team', '')
SETTINGS = manifest('ConfigMap', 'settings', 'team')
FIRST = manifest('ConfigMap', 'first')
SECOND = manifest('ConfigMap', 'second')
SERVICE = manifest('Service', 'web', spec={'type': 'NodePort', 'selector': {'app': 'web'}, 'ports': [{'port': 80}]})
FIXED = {'type': 'NodePort', 'clusterIP': '127.96.0.77', 'ports': [{'port': 80, 'nodePort': 30_077}]}
NODE_1, NODE_2, NODE_3, NODE_4, NODE_5 = (manifest('Node', f'node-{number}', '') for number in range(1, 6))
CORDON = {'spec': {'unschedulable': True}}
TAINT = {'spec': {'taints': [{'key': 'maintenance', 'effect': 'NoExecute'}]}}
ACCOUNT = manifest('ServiceAccount', 'robot')
TOKEN = manifest(
    'Secret',
    'token',
    metadata={'annotations': {'kubernetes.io/service-account.name': 'robot'}},
    type='kubernetes.io/service-account-token',
)
URGENT = pod('urgent', cpu='10', priorityClassName='high')

_ALL = (
    Scenario('deployment', ('deployment', 'replicaset'), [apply(WEB)], [update(WEB), delete(WEB)]),
    Scenario('daemonset', ('daemonset',), [apply(DAEMON)], [update(DAEMON), delete(DAEMON, 'Foreground')]),
    Scenario(
        'statefulset',
        ('statefulset',),
        [apply(PLAIN_DB)],
        [update(PLAIN_DB), delete(PLAIN_DB, 'Orphan'), apply(PLAIN_DB)],
        nodes=2,
    ),
    Scenario('scaled-claims', ('statefulset', *STORAGE), [apply(DB)], [scale(DB, 0)]),
    Scenario('deleted-claims', ('statefulset', *STORAGE), [apply(DB)], [delete(DB)]),
    Scenario(
        'retained-claims',
        ('statefulset', *STORAGE),
        [apply(DB)],
        [patch(DB, {'spec': KEPT_DB['spec']}), scale(DB, 0), delete(DB)],
    ),
    Scenario('job', ('job', 'job-orphans'), [], [apply(JOB, pause_s=6)]),
    Scenario('cronjob', ('cronjob', 'job', 'job-orphans'), [], [apply(CRON, pause_s=62), delete(CRON)]),
    Scenario('claim', STORAGE, [apply(CLAIM)], [apply(WRITER), delete(CLAIM), delete(WRITER)]),
    Scenario('provisioner', STORAGE, [apply(storage_class('now', DRIVER))], [apply(claim('now')), delete(CLAIM)]),
    Scenario(
        'external-provisioner',
        STORAGE,
        [apply(storage_class('external', 'example.com/disks'))],
        [
            step
            for disk in (volume(name, 'external', 'Delete', PROVISIONED, **BINDING) for name in ('one', 'two'))
            for step in (apply(claim('external'), pause_s=1), apply(disk, pause_s=1), delete(CLAIM), delete(disk))
        ],
        nodes=0,
    ),
    Scenario(
        'retain',
        STORAGE,
        [apply(STATIC), apply(claim('manual'))],
        [delete(CLAIM), apply(claim('manual')), patch(STATIC, {'spec': BINDING}), delete(STATIC), delete(CLAIM)],
        nodes=0,
    ),
    Scenario(
        'recycle',
        STORAGE,
        [apply(volume('disk', 'manual', 'Recycle')), apply(claim('manual')), apply(WRITER)],
        [delete(CLAIM), delete(WRITER), apply(claim('manual')), apply(WRITER)],
    ),
    Scenario('ephemeral', ('ephemeralvolume', *STORAGE), [], [apply(SCRATCH), delete(SCRATCH)]),
    Scenario(
        'devices',
        ('resourceclaim', 'resourceclaimrelease', 'deviceclass'),
        [apply(GPU_TEMPLATE), apply(GPU_CLAIM)],
        [apply(TRAINER), apply(SHARER), delete(TRAINER), delete(GPU_CLAIM), delete(SHARER)],
        devices='gpu=1',
    ),
    Scenario(
        'namespace',
        ('namespace',),
        [apply(TEAM), apply(pod('web', 'team'))],
        [apply(SETTINGS), delete(TEAM, pause_s=12), apply(TEAM), apply(SETTINGS)],
    ),
    Scenario(
        'owners',
        (),
        [apply(FIRST), apply(SECOND)],
        [
            *(apply(owned('child', 'first')), patch(owned('child'), owned('child', 'first', 'second'))),
            *(delete(FIRST, 'Foreground'), delete(SECOND, 'Orphan')),
            *(apply(FIRST), apply(owned('child', 'first')), delete(FIRST)),
        ],
        nodes=0,
    ),
    Scenario(
        'service',
        ('endpoints', 'endpointslice'),
        [apply(pod('web'))],
        [
            *(apply(SERVICE), delete(pod('web')), delete(SERVICE)),
            *(
                step
                for one in (manifest('Service', name, spec=FIXED) for name in 'ab')
                for step in (apply(one), delete(one))
            ),
        ],
    ),
    Scenario(
        'taint',
        ('tainteviction',),
        [apply(pod('web', tolerations=TOLERANT['spec']['tolerations']))],
        [patch(NODE_1, TAINT), patch(NODE_1, {'spec': {'taints': None}}), apply(pod('web'))],
    ),
    Scenario(
        'lost-node',
        ('statefulset', 'tainteviction'),
        [patch(NODE_2, CORDON), apply(PLAIN_DB), patch(NODE_2, {'spec': {'unschedulable': None}})],
        [Step('unplug', NODE_1, pause_s=70), delete(NODE_1, pause_s=65)],
        nodes=2,
    ),
    Scenario('ranges', (), [], [apply(NODE_3), apply(NODE_4), delete(NODE_3), apply(NODE_5), apply(NODE_3)], nodes=0),
    Scenario('token', ('serviceaccount-token',), [], [apply(ACCOUNT), apply(TOKEN), delete(ACCOUNT)] * 2, nodes=0),
    Scenario(
        'preemption',
        (),
        [apply(manifest('scheduling.k8s.io/PriorityClass', 'high', '', value=1000)), apply(pod('modest', cpu='10'))],
        [apply(URGENT, pause_s=4)],
    ),
)
SCENARIOS = {one.name: one._replace(controllers=(*BASIC, *one.controllers)) for one in _ALL}
