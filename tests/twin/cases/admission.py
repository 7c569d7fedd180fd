"""The admission plugins that are on by default."""

from typing import Any

from kcore.meta.objects import Obj
from tests.twin.session import Session

_CLAIM = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
_LEVEL = 'pod-security.kubernetes.io/'


def _object(kind: str, name: str, api_version: str = 'v1', **fields: Any) -> Obj:
    return {'apiVersion': api_version, 'kind': kind, 'metadata': {'name': name, **fields.pop('metadata', {})}, **fields}


def _pod(container: Obj | None = None, *, metadata: Obj | None = None, **spec: Any) -> Obj:
    containers = [{'name': 'c', 'image': 'i', **(container or {})}]
    return _object('Pod', 'p', metadata=metadata or {}, spec={'containers': containers, **spec})


def _try(api: Session, *objects: Obj) -> None:
    for obj in objects:
        api.create(obj, dryRun='All')


def _wait_until_refused(api: Session, obj: Obj) -> None:
    api.until(lambda: api.create(obj, dryRun='All').code == 403)


def a_pod_is_replaced_by_its_manifest(api: Session) -> None:
    pod = _pod(automountServiceAccountToken=False, serviceAccountName='default')
    api.create(pod)
    api.update(pod | {'metadata': {'name': 'p', 'labels': {'a': 'b'}}})
    for spec in ({'tolerations': None}, {'priority': None}, {'priority': 1}, {'preemptionPolicy': 'Never'}):
        api.patch(pod, {'spec': spec}, dryRun='All')


def default_tolerations(api: Session) -> None:
    key = 'node.kubernetes.io/not-ready'
    for toleration in ({}, {'key': key}, {'key': key, 'effect': 'NoSchedule'}, {'effect': 'NoExecute'}):
        _try(api, _pod(tolerations=[{'operator': 'Exists', **toleration}]))


def priority_classes(api: Session) -> None:
    name = api.namespace
    version = 'scheduling.k8s.io/v1'
    api.create(_object('PriorityClass', name, version, value=7, preemptionPolicy='Never'))
    api.until(lambda: api.create(_pod(priorityClassName=name), dryRun='All').ok)
    for spec in ({}, {'priority': 7}, {'priority': 8}, {'preemptionPolicy': 'Never'}):
        _try(api, _pod(**spec), _pod(priorityClassName=name, **spec))
    _try(api, _pod(priorityClassName='missing'), _pod(priorityClassName='system-node-critical'))


def service_accounts(api: Session) -> None:
    enforcing = {'annotations': {'kubernetes.io/enforce-mountable-secrets': 'true'}}
    listed = [{'name': 'mine'}]
    api.create(_object('ServiceAccount', 'a', metadata=enforcing, secrets=listed, imagePullSecrets=listed))
    api.create(_object('ServiceAccount', 'b', automountServiceAccountToken=False))
    _try(api, _pod(serviceAccountName='missing'), _pod(serviceAccount='b'))
    _try(api, _pod(serviceAccountName='b', automountServiceAccountToken=True))
    for name in ('mine', 'other'):
        uses = (
            _pod(volumes=[{'name': 'v', 'secret': {'secretName': name}}]),
            _pod({'envFrom': [{'secretRef': {'name': name}}]}),
            _pod({'env': [{'name': 'A', 'valueFrom': {'secretKeyRef': {'name': name, 'key': 'k'}}}]}),
            _pod(imagePullSecrets=[{'name': name}]),
        )
        for pod in uses:
            _try(api, pod | {'spec': pod['spec'] | {'serviceAccountName': 'a'}})
            mirror = {'name': 'p', 'annotations': {'kubernetes.io/config.mirror': 'x'}}
            _try(api, pod | {'metadata': mirror, 'spec': pod['spec'] | {'nodeName': 'n'}})
    notes = {'annotations': {'kubernetes.io/service-account.name': 'b'}}
    api.create(_object('Secret', 's', metadata=notes, type='kubernetes.io/service-account-token'))


def runtime_classes(api: Session) -> None:
    name = api.namespace
    wide = {'key': 'a', 'operator': 'Exists'}
    fields = {'overhead': {'podFixed': {'cpu': '1'}}, 'scheduling': {'nodeSelector': {'a': 'b'}, 'tolerations': [wide]}}
    api.create(_object('RuntimeClass', name, 'node.k8s.io/v1', handler='h', **fields))
    for spec in (
        {},
        {'overhead': {'cpu': '1000m'}},
        {'overhead': {'cpu': '2'}},
        {'overhead': {'cpu': '-1'}},
        {'nodeSelector': {'a': 'c'}},
        {'nodeSelector': {'c': 'd'}, 'tolerations': [{'key': 'a', 'operator': 'Equal', 'value': 'b'}, wide, wide]},
    ):
        _try(api, _pod(**spec), _pod(runtimeClassName=name, **spec))
    _try(api, _pod(runtimeClassName='missing'))


def claims_and_volumes(api: Session) -> None:
    claim = _object('PersistentVolumeClaim', 'c', spec=_CLAIM | {'storageClassName': 'missing'})
    api.create(claim)
    larger = {'spec': {'resources': {'requests': {'storage': '2Gi'}}}}
    api.patch(claim, larger)
    api.patch(claim, {'status': {'phase': 'Bound'}}, sub='status')
    api.patch(claim, larger)
    api.delete(claim)
    spec = {'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': '1Gi'}, 'hostPath': {'path': '/a'}}
    _try(api, _object('PersistentVolume', 'v', metadata={'finalizers': ['a.b/c']}, spec=spec))


def limit_ranges(api: Session) -> None:
    limits = [
        {
            'type': 'Container',
            'min': {'memory': '1Mi'},
            'max': {'memory': '1Gi'},
            'maxLimitRequestRatio': {'memory': '4'},
        },
        {'type': 'Pod', 'max': {'memory': '1536Mi'}},
        {'type': 'PersistentVolumeClaim', 'min': {'storage': '2Gi'}},
    ]
    api.given(_object('LimitRange', 'l', spec={'limits': limits}))
    claim = _object('PersistentVolumeClaim', 'c', spec=_CLAIM)
    _wait_until_refused(api, claim)
    _try(api, claim, _pod(), _pod(initContainers=[{'name': 'i', 'image': 'i'}]))
    _try(api, _pod(initContainers=[{'name': 'i', 'image': 'i', 'restartPolicy': 'Always'}]))
    for amount in ('0', '1Ki', '100Mi', '512Mi', '2Gi', '2G'):
        _try(api, *(_pod({'resources': {side: {'memory': amount}}}) for side in ('requests', 'limits')))


def quotas(api: Session) -> None:
    pod = api.given(_pod())
    for name, spec in {
        'compute': {'hard': {'limits.memory': '1Gi'}},
        'ending': {'hard': {'pods': '0'}, 'scopes': ['Terminating']},
        'objects': {'hard': {'count/podtemplates': '0'}},
    }.items():
        quota = api.given(_object('ResourceQuota', name, spec=spec))
        with api.unobserved():  # as the quota controller does
            api.patch(quota, {'status': {'hard': spec['hard'], 'used': dict.fromkeys(spec['hard'], '0')}}, sub='status')
    template = _object('PodTemplate', 't', template={'spec': _pod()['spec']})
    _wait_until_refused(api, template)
    _try(api, template, _pod(), _pod({'resources': {'limits': {'memory': '2Gi'}}}))
    api.patch(pod, {'spec': {'activeDeadlineSeconds': 5}})
    api.patch(pod, {'metadata': {'labels': {'a': 'b'}}})


_PODS = (
    _pod(),
    _pod(hostPID=True, hostNetwork=True, volumes=[{'name': 'v', 'hostPath': {'path': '/'}}]),
    _pod({'ports': [{'containerPort': 1, 'hostPort': 1}], 'securityContext': {'privileged': True, 'runAsUser': 0}}),
    _pod({'securityContext': {'capabilities': {'add': ['SYS_ADMIN', 'CHOWN']}, 'runAsNonRoot': False}}),
    _pod({'securityContext': {'appArmorProfile': {'type': 'Unconfined'}, 'seccompProfile': {'type': 'Unconfined'}}}),
    _pod({'securityContext': {'procMount': 'Unmasked'}}, hostUsers=False),
    _pod(securityContext={'seLinuxOptions': {'type': 'a', 'user': 'b'}, 'sysctls': [{'name': 'a', 'value': 'b'}]}),
    _pod(volumes=[{'name': 'v', 'nfs': {'server': 's', 'path': '/'}}], os={'name': 'windows'}),
)


def pod_security(api: Session) -> None:
    namespace = _object('Namespace', api.namespace)
    running = api.given(_PODS[1])
    for level, marker in (('baseline', _PODS[2]), ('restricted', _PODS[0])):
        api.note = level
        with api.unobserved():
            api.patch(namespace, {'metadata': {'labels': {f'{_LEVEL}enforce': level}}})
        _wait_until_refused(api, marker)
        for pod in _PODS:
            _try(api, pod | {'metadata': {'name': 'q'}}, _object('PodTemplate', 't', template={'spec': pod['spec']}))
    api.patch(running, {'metadata': {'annotations': {'a': 'b'}}, 'spec': {'activeDeadlineSeconds': 5}})
    api.patch(running, {'spec': {'containers': [{'name': 'c', 'image': 'j'}]}}, 'strategic')
    for labels in ({'enforce': 'baseline'}, {'enforce-version': 'v1.25'}, {'warn': 'a'}, {'audit-version': '1'}):
        change = {'metadata': {'labels': {_LEVEL + key: value for key, value in labels.items()}}}
        api.patch(namespace, change, dryRun='All')
