"""Pods, workloads and autoscalers: rules that need more than one changed field."""

from itertools import combinations
from typing import Any

from kcore.meta.objects import Obj
from tests.twin.session import Session

_APPARMOR = 'container.apparmor.security.beta.kubernetes.io/c'
_CONTAINER = {'name': 'c', 'image': 'i'}


def _pod(container: Obj | None = None, notes: Obj | None = None, **spec: Any) -> Obj:
    metadata = {'name': 'p', 'annotations': notes}
    spec = {'containers': [_CONTAINER | (container or {})], **spec}
    return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': metadata, 'spec': spec}


def _try(api: Session, *pods: Obj) -> None:
    """Create each pod in a dry run, both as a Pod and as a PodTemplate."""
    for pod in pods:
        api.create(pod, dryRun='All')
        template = {'metadata': {'annotations': pod['metadata']['annotations']}, 'spec': pod['spec']}
        api.create(
            {'apiVersion': 'v1', 'kind': 'PodTemplate', 'metadata': {'name': 't'}, 'template': template}, dryRun='All'
        )


def annotations_with_a_meaning(api: Session) -> None:
    seccomp = 'seccomp.security.alpha.kubernetes.io/pod'
    for key, field in ((_APPARMOR, 'appArmorProfile'), (seccomp, 'seccompProfile')):
        context = {field: {'type': 'Localhost', 'localhostProfile': 'a'}}
        for value in ('', 'runtime/default', 'docker/default', 'localhost/', 'localhost/a', 'localhost/../b', 'a'):
            notes = {key: value}
            _try(
                api,
                _pod(None, notes),
                _pod(None, notes, securityContext=context),
                _pod({'securityContext': context}, notes),
            )
    for key, values in {
        'scheduler.alpha.kubernetes.io/tolerations': ('', '{', '[{"key": "a"}]', '[{"operator": "In"}]'),
        'controller.kubernetes.io/pod-deletion-cost': ('-1', '+1', '01', '2147483648'),
        'kubernetes.io/config.mirror': ('',),
        'pod.beta.kubernetes.io/init-containers': ('[]',),
        'scheduler.alpha.kubernetes.io/critical-pod': ('',),
    }.items():
        _try(api, *(_pod(None, {key: value}) for value in values))


def pull_policies(api: Session) -> None:
    digest = '@sha256:' + '0' * 64
    for image in (
        'A',
        'A/b',
        'a:1/b',
        'a_b.c/d',
        'a//b',
        'a:latest',
        f'a{digest}',
        f'a:latest{digest}',
        'a@b',
        '$(A)',
        *('a' * n for n in (64, 247, 248)),
    ):
        _try(api, _pod({'image': image}))


def clashes(api: Session) -> None:
    files = [{'key': 'k', 'path': path} for path in ('a/b', 'c', 'a/', 'a/d')]
    sources = [{'secret': {'name': 's', 'items': files}}, {'serviceAccountToken': {'path': 'c/t'}}, {}]
    for source in ({'configMap': {'name': 'm', 'items': files}}, {'projected': {'sources': sources}}):
        _try(api, _pod(volumes=[{'name': 'v', **source}]))
    ports = [{}, {'hostPort': 2}, {'hostPort': 2, 'hostIP': '10.0.0.1'}, {'hostIP': '10.0.0.1', 'name': 'a'}]
    _try(api, _pod({'ports': [{'containerPort': 1, **port} for port in ports]}))
    used = {'volumeMounts': [{'name': 'v', 'mountPath': '/a'}], 'volumeDevices': [{'name': 'v', 'devicePath': '/a'}]}
    _try(api, _pod(used, volumes=[{'name': 'v', 'persistentVolumeClaim': {'claimName': 'a'}}]))
    _try(api, _pod(hostUsers=False, hostPID=True, hostIPC=True, shareProcessNamespace=True))
    _try(api, _pod(hostAliases=[{'ip': '010.0.0.1'}, {'ip': '::ffff:1.2.3.4'}, {'ip': '0:0::01'}]))
    _try(api, _pod({'volumeMounts': used['volumeMounts']}, volumes=[{'name': 'v', 'image': {'reference': 'a'}}]))


def a_pod_is_resized(api: Session) -> None:
    resources = {'limits': {'cpu': '2', 'memory': '2Gi'}, 'requests': {'cpu': '1', 'memory': '1Gi'}}
    pod = api.given(_pod({'resources': resources}))
    for change in (
        {'limits': {'cpu': '3'}},
        {'limits': {'cpu': None}},
        {'limits': {'memory': '1Gi'}},
        {'limits': {'memory': '2147483648'}},
        {'limits': {'ephemeral-storage': '1'}},
        {'requests': resources['limits']},
    ):
        for sub in ('', 'resize'):
            api.patch(
                pod, {'spec': {'containers': [{'name': 'c', 'resources': change}]}}, 'strategic', sub, dryRun='All'
            )


def ephemeral_containers(api: Session) -> None:
    pod = api.given(_pod())
    debugger = {'name': 'e', 'image': 'i'}
    api.patch(pod, {'spec': {'ephemeralContainers': [debugger]}}, sub='ephemeralcontainers')
    for change in (
        {'image': 'j'},
        {'name': 'c'},
        {'name': 'f', 'targetContainerName': 'e'},
        {'name': 'f', 'lifecycle': {}, 'resources': {'limits': {'cpu': '1'}}},
        {'name': 'f', 'lifecycle': {'stopSignal': 'SIGINT'}},
    ):
        for sub in ('', 'ephemeralcontainers'):
            api.patch(pod, {'spec': {'ephemeralContainers': [debugger | change]}}, 'strategic', sub, dryRun='All')


def _job(**spec: Any) -> Obj:
    template = {'metadata': {'labels': {'a': 'b'}}, 'spec': {'restartPolicy': 'Never', 'containers': [_CONTAINER]}}
    return {'apiVersion': 'batch/v1', 'kind': 'Job', 'metadata': {'name': 'j'}, 'spec': {'template': template, **spec}}


def a_job_is_created_and_changed(api: Session) -> None:
    api.create(_job() | {'metadata': {'name': 'j' * 64}})
    api.create(_job() | {'metadata': {'name': 'j', 'labels': {'a': 'b'}}}, dryRun='All')
    job = _job(suspend=True, completionMode='Indexed', completions=2, parallelism=2)
    api.create(job)
    for spec in (
        {'completions': 3},
        {'completions': 3, 'parallelism': 3},
        {'template': {'spec': {'nodeSelector': {'a': 'b'}, 'affinity': {'nodeAffinity': {}}}}},
        {'template': {'spec': {'affinity': {'podAffinity': {}}}}},
        {'template': {'metadata': {'labels': {'job-name': None}}}},
    ):
        api.patch(job, {'spec': spec}, dryRun='All')


def a_job_ends(api: Session) -> None:
    job = api.given(_job(completionMode='Indexed', completions=4, backoffLimitPerIndex=1))
    early = '2020-01-01T00:00:00Z'
    late = '2020-01-02T00:00:00Z'
    api.patch(job, {'status': {'startTime': late, 'failed': 1, 'completedIndexes': '0-1'}}, sub='status')
    for size in range(3):
        for kinds in combinations(('Complete', 'SuccessCriteriaMet', 'Failed', 'FailureTarget'), size):
            conditions = [{'type': kind, 'status': 'True'} for kind in kinds]
            for rest in ({}, {'completionTime': late}, {'completionTime': early, 'active': 1}, {'startTime': None}):
                api.patch(job, {'status': {'conditions': conditions, **rest}}, sub='status', dryRun='All')
    for indexes in ('1', '2,2', '3-2', '2-3-4', '4', 'a', '', '2-3'):
        api.patch(job, {'status': {'failedIndexes': indexes}}, sub='status', dryRun='All')


def a_gated_pod_is_narrowed(api: Session) -> None:
    pod = api.create(_pod(schedulingGates=[{'name': 'a'}], nodeSelector={'a': 'b'})).body
    for spec in (
        {'nodeSelector': {'c': 'd'}},
        {'nodeSelector': {'a': 'c'}},
        {'schedulingGates': [{'name': 'b'}]},
        {'schedulingGates': None, 'affinity': {'nodeAffinity': {}}},
        {'affinity': {'podAffinity': {}}},
    ):
        api.patch(pod, {'spec': spec}, dryRun='All')


def an_autoscaler_in_both_versions(api: Session) -> None:
    reference = {'kind': 'Deployment', 'name': 'd', 'apiVersion': 'apps/v1'}
    metric = {'name': 'm'}
    average = {'type': 'AverageValue', 'averageValue': '1'}
    metrics = [
        {'type': 'Resource', 'resource': {'name': 'cpu', 'target': {'type': 'Utilization', 'averageUtilization': 5}}},
        {'type': 'ContainerResource', 'containerResource': {'name': 'cpu', 'container': 'c', 'target': average}},
        {'type': 'Pods', 'pods': {'metric': metric, 'target': average}},
        {'type': 'External', 'external': {'metric': metric, 'target': average}},
        {
            'type': 'Object',
            'object': {'metric': metric, 'describedObject': reference, 'target': {'type': 'Value', 'value': '2'}},
        },
    ]
    spec = {'scaleTargetRef': reference, 'maxReplicas': 2, 'metrics': metrics, 'behavior': {}}
    v2 = {'apiVersion': 'autoscaling/v2', 'kind': 'HorizontalPodAutoscaler', 'metadata': {'name': 'h'}, 'spec': spec}
    api.create(v2 | {'spec': spec | {'behavior': {'scaleUp': {'policies': []}}}})
    api.create(v2)
    current = [{'type': 'Resource', 'resource': {'name': 'cpu', 'current': {'averageUtilization': 3}}}]
    conditions = [{'type': 'AbleToScale', 'status': 'True', 'reason': 'A'}]
    api.patch(v2, {'status': {'currentMetrics': current, 'conditions': conditions}}, sub='status')
    v1 = api.get(v2 | {'apiVersion': 'autoscaling/v1'}).body
    api.update(v1 | {'spec': v1['spec'] | {'maxReplicas': 3}})
    api.get(v2)
