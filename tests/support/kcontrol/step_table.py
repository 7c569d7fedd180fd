"""The controllers' steps that cannot be undone; see docs/develop/irreversible-steps.md.

`unless` leaves out the changes that tests/servers/kcontrol/test_confirmed_steps.py tries; `reads` names their kinds.
"""

from kcontrol.controllers.endpointslice import plan as slices
from kcontrol.controllers.localstorage.snapshots import SNAPSHOTS
from kcontrol.kinds import CONTROLLERREVISIONS, CRONJOBS, DAEMONSETS, JOBS, STATEFULSETS
from kcore.contracts import localvolumes, tokensecrets
from kcore.contracts.localvolumes import LOCALVOLUMES
from kcore.contracts.localvolumes import SNAPSHOTCONTENTS as CONTENTS
from kcore.meta.devices import RESOURCECLAIMS, RESOURCESLICES
from kcore.meta.gvk import (
    CONFIGMAPS,
    DEPLOYMENTS,
    ENDPOINTS,
    ENDPOINTSLICES,
    NODES,
    PODS,
    REPLICASETS,
    SECRETS,
    SERVICEACCOUNTS,
    SERVICECIDRS,
    SERVICES,
    VOLUMEATTACHMENTS,
)
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS as CLAIMS
from kcore.meta.gvk import PERSISTENTVOLUMES as VOLUMES
from kcore.meta.gvk import VOLUMEATTRIBUTESCLASSES as CLASSES
from kcore.meta.objects import uid_of
from tests.support.devices import DRIVER, claim, device, device_request, device_slice, using
from tests.support.kcontrol.steps import (
    Change,
    Step,
    creation,
    deleted,
    deletion,
    edited,
    letting_go,
    made,
    replaced,
    setting,
)
from tests.support.kcontrol.user import DISK, OUT_OF_SERVICE, SIZE, User
from tests.support.kcontrol.workloads import CONTAINERS, template, workload

LABELLED = {'labels': {'app': 'a'}}
ON_NODE = {'containers': CONTAINERS, 'nodeName': 'n'}
OWNERS = 'metadata.ownerReferences'
GONE_JOB = {'apiVersion': 'batch/v1', 'kind': 'Job', 'name': 'j', 'uid': 'gone', 'controller': True}
TRACKED = LABELLED | {'finalizers': ['batch.kubernetes.io/job-tracking']}
JOB = workload('a', manualSelector=True) | {'template': template('a', restartPolicy='Never')}
OLD_TEMPLATE = workload('a', replicas=0) | {'template': template('a', hostname='old')}
WITH_CLAIM = workload('a', volumeClaimTemplates=[{'metadata': {'name': 'data'}, 'spec': SIZE}])
DOOMING = {'persistentVolumeClaimRetentionPolicy': {'whenDeleted': 'Delete'}}
RETAINING = {'persistentVolumeClaimRetentionPolicy': {'whenDeleted': 'Retain'}}

WORKLOADS = {
    'adopt a pod': Step(
        'replicaset', setting(PODS, 'p', OWNERS),
        given=[made(REPLICASETS, 'r', spec=workload('a')), made(PODS, 'p', LABELLED, spec=ON_NODE)],
        unless=[deleted(REPLICASETS, 'r', propagation='Orphan'), replaced(REPLICASETS, 'r')]),
    'scale a ReplicaSet down': Step(
        'replicaset', deletion(PODS, 'p'),
        given=[made(REPLICASETS, 'r', spec=workload('a', replicas=0)),
               made(PODS, 'p', LABELLED, owner=(REPLICASETS, 'r'), spec=ON_NODE)],
        unless=[deleted(REPLICASETS, 'r', propagation='Orphan'), replaced(REPLICASETS, 'r', replicas=1)]),
    'scale a Deployment down': Step(
        'deployment', setting(REPLICASETS, 'r', 'spec.replicas', lambda replicas: replicas == 0),
        given=[made(DEPLOYMENTS, 'd', spec=workload('a', strategy={'type': 'Recreate'})),
               made(REPLICASETS, 'r', LABELLED, owner=(DEPLOYMENTS, 'd'), spec=OLD_TEMPLATE | {'replicas': 1})],
        unless=[edited(DEPLOYMENTS, 'd', spec={'paused': True})]),
    'forget a ReplicaSet': Step(
        'deployment', deletion(REPLICASETS, 'r'),
        given=[made(DEPLOYMENTS, 'd', spec=workload('a', replicas=0, revisionHistoryLimit=0)),
               made(REPLICASETS, 'r', LABELLED, owner=(DEPLOYMENTS, 'd'), spec=OLD_TEMPLATE),
               edited(REPLICASETS, 'r', status={'replicas': 0, 'observedGeneration': 1})],
        unless=[edited(DEPLOYMENTS, 'd', spec={'revisionHistoryLimit': 5})]),
    'forget a revision': Step(
        'daemonset', deletion(CONTROLLERREVISIONS, 'old'),
        given=[made(DAEMONSETS, 'd', spec=workload('a', revisionHistoryLimit=0)),
               made(CONTROLLERREVISIONS, 'old', LABELLED, owner=(DAEMONSETS, 'd'), revision=1, data={})],
        unless=[edited(DAEMONSETS, 'd', spec={'revisionHistoryLimit': 5})]),
    'take a daemon from a node': Step(
        'daemonset', deletion(PODS, 'p'),
        given=[made(NODES, 'n'),
               made(DAEMONSETS, 'd', spec=workload('a') | {'template': template('a', nodeSelector={'gpu': 'yes'})}),
               made(PODS, 'p', LABELLED, owner=(DAEMONSETS, 'd'), spec=ON_NODE)],
        unless=[deleted(DAEMONSETS, 'd', propagation='Orphan')]),
    'scale a StatefulSet down': Step(
        'statefulset', deletion(PODS, 'db-0'),
        given=[made(STATEFULSETS, 'db', spec=workload('a', replicas=0)),
               made(PODS, 'db-0', LABELLED, owner=(STATEFULSETS, 'db'), spec=ON_NODE)],
        unless=[edited(STATEFULSETS, 'db', spec={'replicas': 1})]),
    'start an ordinal on its old claim': Step(
        'statefulset', creation(PODS, 'db-0'),
        given=[made(CLAIMS, 'data-db-0', spec=SIZE), made(STATEFULSETS, 'db', spec=WITH_CLAIM)],
        unless=[deleted(CLAIMS, 'data-db-0')]),
    'create a claim with an owner': Step(
        'statefulset', creation(CLAIMS, 'data-db-0'),
        given=[made(STATEFULSETS, 'db', spec=WITH_CLAIM | DOOMING)],
        unless=[edited(STATEFULSETS, 'db', spec=RETAINING)]),
    'give a claim an owner': Step(
        'statefulset', setting(CLAIMS, 'data-db-0', OWNERS),
        given=[made(CLAIMS, 'data-db-0', spec=SIZE), made(STATEFULSETS, 'db', spec=WITH_CLAIM | DOOMING)],
        unless=[edited(STATEFULSETS, 'db', spec=RETAINING)]),
    'stop the pod of a suspended Job': Step(
        'job', deletion(PODS, 'p', 'uid'),
        given=[made(JOBS, 'j', spec=JOB | {'suspend': True}),
               made(PODS, 'p', TRACKED, owner=(JOBS, 'j'), spec=ON_NODE)],
        unless=[edited(JOBS, 'j', spec={'suspend': False})]),
    'stop counting the pod of a deleted Job': Step(
        'job-orphans', letting_go(PODS, 'p'),
        given=[made(PODS, 'p', TRACKED | {'ownerReferences': [GONE_JOB]}, spec=ON_NODE)],
        reads=[JOBS]),
    'forget the Job of a CronJob': Step(
        'cronjob', deletion(JOBS, 'j'),
        given=[made(CRONJOBS, 'c', spec={'schedule': '0 0 29 2 *', 'failedJobsHistoryLimit': 0,
                                         'jobTemplate': {'spec': {'template': JOB['template']}}}),
               made(JOBS, 'j', owner=(CRONJOBS, 'c'), spec=JOB),
               edited(JOBS, 'j', status={'startTime': '2020-02-29T00:00:00Z', 'conditions': [
                   {'type': 'FailureTarget', 'status': 'True'}, {'type': 'Failed', 'status': 'True'}]})],
        unless=[edited(CRONJOBS, 'c', spec={'failedJobsHistoryLimit': 1})]),
}  # fmt: skip


async def _reserve(user: User) -> None:
    """Allocate a device to the claim `gpu`, for the pod `p`."""
    result = {'request': 'r0', 'driver': DRIVER, 'pool': 'n', 'device': 'g0'}
    consumer = {'resource': 'pods', 'name': 'p', 'uid': uid_of(await user.get(PODS, 'p'))}
    status = {'allocation': {'devices': {'results': [result]}}, 'reservedFor': [consumer]}
    await user.patch(RESOURCECLAIMS, 'gpu', 'status', status=status)


RESERVED = Change('reserved', RESOURCECLAIMS, _reserve)
DEVICE_CLAIM = made(RESOURCECLAIMS, 'gpu', spec=claim('gpu', device_request())['spec'])
DEVICE_USER = made(PODS, 'p', spec=ON_NODE | using('gpu'))
HOT = device('g0', {'taints': [{'key': 'hot', 'effect': 'NoExecute'}]})
ROOM_FOR_ONE = {'allocatable': {'pods': '1', 'cpu': '1'}, 'conditions': [{'type': 'Ready', 'status': 'True'}]}

PODS_AND_DEVICES = {
    'evict for a taint': Step(
        'tainteviction', deletion(PODS, 'p'),
        given=[made(NODES, 'n', spec={'taints': [OUT_OF_SERVICE]}), made(PODS, 'p', spec=ON_NODE)],
        reads=[NODES]),
    'evict for the taint of a device': Step(
        'devicetainteviction', deletion(PODS, 'p', 'uid'),
        given=[made(RESOURCESLICES, 'n', spec=device_slice([HOT])['spec']), DEVICE_CLAIM, DEVICE_USER, RESERVED],
        unless=[edited(RESOURCESLICES, 'n', spec={'devices': [device('g0')]})]),
    'release a device': Step(
        'resourceclaimrelease', setting(RESOURCECLAIMS, 'gpu', 'status.reservedFor', lambda pods: not pods),
        given=[DEVICE_CLAIM, DEVICE_USER, RESERVED, replaced(PODS, 'p')],
        reads=[PODS]),
    'preempt': Step(
        'scheduler', deletion(PODS, 'p', 'uid'),
        given=[made(NODES, 'n', status=ROOM_FOR_ONE), edited(NODES, 'n', spec={'taints': None}),
               made(PODS, 'p', spec=ON_NODE),
               made(PODS, 'urgent', spec={'containers': CONTAINERS, 'priorityClassName': 'system-node-critical'})],
        unless=[deleted(PODS, 'urgent'), replaced(PODS, 'urgent', schedulerName='another')]),
    'force a pod from a missing node': Step(
        'podgc', deletion(PODS, 'p', 'uid'),
        given=[made(PODS, 'p', spec=ON_NODE)],
        unless=[made(NODES, 'n')]),
}  # fmt: skip

TOKEN_OF_APP = {'annotations': {tokensecrets.ACCOUNT_ANNOTATION: 'app'}}
SLICE_OF_S = {'labels': {slices.SERVICE_LABEL: 's', slices.MANAGED_LABEL: slices.MANAGER}}
LONG_AGO = '2001-01-01'
TRACKED_FOR_LONG = Change('edited', CONFIGMAPS, lambda user: user.api.patch(
    CONFIGMAPS, tokensecrets.TRACKING_CONFIGMAP,
    {'data': {tokensecrets.TRACKING_SINCE_KEY: LONG_AGO}}, 'kube-system'))  # fmt: skip

OTHERS = {
    'collect a dependent': Step(
        'gc', deletion(SECRETS, 's'),
        given=[made(JOBS, 'j', spec=JOB), made(SECRETS, 's', {'ownerReferences': [GONE_JOB]})],
        reads=[JOBS]),
    'let an orphaning owner go': Step(
        'gc', letting_go(CONFIGMAPS, 'owner'),
        given=[made(CONFIGMAPS, 'owner'), deleted(CONFIGMAPS, 'owner', propagation='Orphan')]),
    'delete the token of a missing account': Step(
        'serviceaccount-token', deletion(SECRETS, 't'),
        given=[made(SECRETS, 't', TOKEN_OF_APP, type=tokensecrets.TOKEN_SECRET_TYPE)],
        unless=[made(SERVICEACCOUNTS, 'app')]),
    'delete an unused token': Step(
        'legacy-serviceaccount-token-cleaner', deletion(SECRETS, 't'),
        given=[TRACKED_FOR_LONG, made(SERVICEACCOUNTS, 'app', secrets=[{'name': 't'}]),
               made(SECRETS, 't', TOKEN_OF_APP | {'labels': {tokensecrets.INVALID_SINCE: LONG_AGO}},
                    type=tokensecrets.TOKEN_SECRET_TYPE)],
        unless=[edited(SERVICEACCOUNTS, 'app', secrets=None),
                made(PODS, 'p', spec=ON_NODE | {'volumes': [{'name': 'v', 'secret': {'secretName': 't'}}]})]),
    'let a range go that another covers': Step(
        'servicecidr', letting_go(SERVICECIDRS, 'small'),
        given=[made(SERVICECIDRS, 'large', spec={'cidrs': ['127.99.0.0/20']}),
               made(SERVICECIDRS, 'small', {'finalizers': ['networking.k8s.io/service-cidr-finalizer']},
                    spec={'cidrs': ['127.99.0.0/24']}),
               made(SERVICES, 's', spec={'clusterIP': '127.99.0.7', 'ports': [{'port': 80}]}),
               deleted(SERVICECIDRS, 'small')],
        unless=[deleted(SERVICECIDRS, 'large')], reads=[SERVICES]),
    'delete Endpoints': Step(
        'endpoints', deletion(ENDPOINTS, 's'),
        given=[made(ENDPOINTS, 's', {'labels': {'endpoints.kubernetes.io/managed-by': 'endpoint-controller'}})],
        unless=[made(SERVICES, 's', spec={'ports': [{'port': 80}]})]),
    'delete a slice that its Service does not own': Step(
        'endpointslice', deletion(ENDPOINTSLICES, 'old'),
        given=[made(SERVICES, 's', spec={'selector': {'app': 'a'}, 'ports': [{'port': 80}]}),
               made(ENDPOINTSLICES, 'old', SLICE_OF_S, addressType='IPv4', endpoints=[])],
        unless=[deleted(SERVICES, 's'), replaced(SERVICES, 's', selector=None)]),
}  # fmt: skip

CSI_DISK = DISK | {'nfs': None, 'csi': {'driver': 'disks.example.com', 'volumeHandle': 'h'}}
ATTACHED = [
    made(VOLUMES, 'v', spec=CSI_DISK),
    made(VOLUMEATTACHMENTS, 'csi-1',
         spec={'attacher': 'disks.example.com', 'nodeName': 'n', 'source': {'persistentVolumeName': 'v'}}),
]  # fmt: skip
IN_USE = {'volumesInUse': ['kubernetes.io/csi/disks.example.com^h']}
CLAIMED = {'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}
OF_GONE_CLAIM = DISK | {'claimRef': {'namespace': 'default', 'name': 'c', 'uid': 'gone'}}
FILES = {'store': 'shelf', 'nodeName': 'n', 'size': 1024}
RELEASED = [
    made(LOCALVOLUMES, 'v', spec=FILES),
    made(VOLUMES, 'v', {'annotations': {localvolumes.STORE_KEY: 'shelf'}},
         spec=OF_GONE_CLAIM | {'persistentVolumeReclaimPolicy': 'Delete'}),
    edited(VOLUMES, 'v', status={'phase': 'Released'}),
]  # fmt: skip
SNAPSHOT = {'source': {'volumeSnapshotContentName': 'content'}}
HELD = {'finalizers': ['storage.kubeling.dev/snapshot']}
CONTENT = {'driver': localvolumes.DRIVER, 'deletionPolicy': 'Delete', 'source': {'snapshotHandle': 'files'},
           'volumeSnapshotRef': {'namespace': 'default', 'name': 's'}}  # fmt: skip
FROM_SNAPSHOT = {'dataSource': {'apiGroup': SNAPSHOTS.group, 'kind': SNAPSHOTS.kind, 'name': 's'}}

STORAGE = {
    'detach a volume': Step(
        'attachdetach', deletion(VOLUMEATTACHMENTS, 'csi-1'),
        given=[made(NODES, 'n'), *ATTACHED],
        unless=[edited(NODES, 'n', status=IN_USE)]),
    'detach a volume from a missing node': Step(
        'attachdetach', deletion(VOLUMEATTACHMENTS, 'csi-1'),
        given=ATTACHED,
        unless=[made(NODES, 'n', status=IN_USE)]),
    'let a claim go': Step(
        'pvcprotection', letting_go(CLAIMS, 'c'),
        given=[made(CLAIMS, 'c', spec=SIZE), deleted(CLAIMS, 'c')],
        unless=[made(PODS, 'p', spec=ON_NODE | {'volumes': [CLAIMED]})]),
    'let an attributes class go': Step(
        'vacprotection', letting_go(CLASSES, 'fast'),
        given=[made(CLASSES, 'fast', driverName='disks.example.com', parameters={'iops': '9'}),
               deleted(CLASSES, 'fast')],
        unless=[made(CLAIMS, 'c', spec=SIZE | {'volumeAttributesClassName': 'fast'}),
                made(VOLUMES, 'v', spec=CSI_DISK | {'volumeAttributesClassName': 'fast'})]),
    'release a volume': Step(
        'persistentvolumebinder', setting(VOLUMES, 'v', 'status.phase', lambda phase: phase == 'Released'),
        given=[made(VOLUMES, 'v', spec=OF_GONE_CLAIM)],
        reads=[CLAIMS]),
    'delete a released volume': Step(
        'volumeprovisioner', deletion(VOLUMES, 'v'), needs_addons=True,
        given=RELEASED,
        reads=[CLAIMS]),
    'delete the files of a volume': Step(
        'volumeprovisioner', setting(LOCALVOLUMES, 'v', 'spec.deleted'), needs_addons=True,
        given=[*RELEASED, deleted(VOLUMES, 'v')],
        unless=[edited(VOLUMES, 'v', spec={'persistentVolumeReclaimPolicy': 'Retain'})], reads=[CLAIMS]),
    'delete the files of an unbound claim': Step(
        'volumeprovisioner', setting(LOCALVOLUMES, 'v', 'spec.deleted'), needs_addons=True,
        given=[made(LOCALVOLUMES, 'v', spec=FILES | {'new': True})],
        unless=[made(VOLUMES, 'v', spec=DISK)]),
    'delete the content of a snapshot': Step(
        'volumesnapshot', deletion(CONTENTS, 'content'), needs_addons=True,
        given=[made(CONTENTS, 'content', spec=CONTENT),
               made(SNAPSHOTS, 's', HELD, spec=SNAPSHOT), deleted(SNAPSHOTS, 's')],
        unless=[edited(CONTENTS, 'content', spec={'deletionPolicy': 'Retain'}),
                made(CLAIMS, 'c', spec=SIZE | FROM_SNAPSHOT)]),
    'delete the files of a snapshot': Step(
        'volumesnapshotcontent', setting(LOCALVOLUMES, 'files', 'spec.deleted'), needs_addons=True,
        given=[made(LOCALVOLUMES, 'files', spec=FILES | {'snapshot': True}),
               made(CONTENTS, 'content', HELD, spec=CONTENT), deleted(CONTENTS, 'content')],
        unless=[edited(CONTENTS, 'content', spec={'deletionPolicy': 'Retain'}), made(SNAPSHOTS, 's', spec=SNAPSHOT)]),
}  # fmt: skip

STEPS = WORKLOADS | PODS_AND_DEVICES | OTHERS | STORAGE
