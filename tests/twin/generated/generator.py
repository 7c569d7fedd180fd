"""Makes a case from a seed. The seeds take turns among the families, and `None` stands for an absent field."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import count, islice
from random import Random
from typing import Any

from kcore.meta.objects import Obj
from tests.twin.generated import steps as s
from tests.twin.generated.steps import ADVANCE, Case, Step, create, edit
from tests.twin.scenarios.autoscalers import external
from tests.twin.scenarios.kubelet import ZONE

STEPS = 12
Choices = Mapping[str, Sequence[Any]]
"""The possible values of each field."""
_FATES = ('ready', 'unready', 'fail', 'succeed', 'evict', 'delete', 'remove')
_REPLICAS = {'replicas': (None, 0, 2, 2, 3, 3, 4)}
_WAITING = {'minReadySeconds': (None, None, None, 86_400)}
_HISTORY = {'revisionHistoryLimit': (None, 0, 1)}
_ON_DELETE = {'type': 'OnDelete', 'rollingUpdate': None}


def _all(r: Random, choices: Choices) -> Obj:
    return {field: r.choice(values) for field, values in choices.items()}


def _one(r: Random, choices: Choices) -> Obj:
    field = r.choice([*choices])
    return {field: r.choice(choices[field])}


def _pod(r: Random, fates: Sequence[str] = _FATES) -> Step:
    return 'pod', r.randrange(12), r.choice(fates)


def _rolling(**bounds: object) -> Obj:
    return {'type': 'RollingUpdate', 'rollingUpdate': bounds}


def _rollout(r: Random, target: str, choices: Choices, *more: Callable[[], Step]) -> Iterator[Step]:
    """Edit a workload and disturb its pods, while they start and end one step at a time. It may be deleted last."""
    yield ADVANCE
    for _ in range(STEPS - 3):
        image = s.with_image(r.choice(('v1', 'v2', 'v3', 'bad')))
        edits = [edit(target, **_one(r, choices)), edit(target, template=image)]
        edits.append(edit(target, template=image, **_one(r, choices)))
        yield r.choice([*edits, ADVANCE, ADVANCE, ADVANCE, _pod(r), _pod(r), *(make() for make in more)])
    yield r.choice([ADVANCE, ('delete', target, r.choice(('Background', 'Foreground', 'Orphan')))])


def deployment(r: Random) -> Iterator[Step]:
    bounds = ((None, None), (0, 1), (1, 0), ('50%', '50%'))
    strategies = [_rolling(maxSurge=surge, maxUnavailable=unavailable) for surge, unavailable in bounds]
    strategies += [{'type': 'Recreate', 'rollingUpdate': None}] * 2
    choices: Choices = {**_REPLICAS, **_WAITING, **_HISTORY, 'strategy': strategies}
    yield s.workload(s.DEPLOYMENT, progressDeadlineSeconds=100_000, **_all(r, choices))
    pausing = {**choices, 'paused': (True, None)}
    yield from _rollout(r, s.DEPLOYMENT, pausing, lambda: edit(s.DEPLOYMENT, **_one(r, _REPLICAS)))


def replica_set(r: Random) -> Iterator[Step]:
    choices: Choices = {**_REPLICAS, **_WAITING}
    yield s.bare_pod('stray')
    yield _pod(r)
    yield s.workload(s.REPLICA_SET, **_all(r, choices))
    while True:
        yield r.choice([ADVANCE, _pod(r), _pod(r, (*_FATES, 'relabel')), edit(s.REPLICA_SET, **_one(r, choices))])


def stateful_set(r: Random) -> Iterator[Step]:
    policies = (None, 'Delete')
    data: Choices = {
        **_REPLICAS,
        s.RETENTION: [{'whenDeleted': a, 'whenScaled': b} for a in policies for b in policies],
    }
    strategies = (None, None, _rolling(partition=1), _ON_DELETE)
    choices = {**data, **_WAITING, **_HISTORY, 'updateStrategy': strategies, 'ordinals': (None, {}, {'start': 1})}
    yield s.stateful_set(podManagementPolicy=r.choice((None, 'Parallel')), **_all(r, choices))
    yield from _rollout(r, s.STATEFUL_SET, choices, lambda: edit(s.STATEFUL_SET, **_one(r, data)))


def daemon_set(r: Random) -> Iterator[Step]:
    def node() -> Step:
        index = r.randrange(3)
        moved = 'node', index, {'metadata': {'labels': {ZONE: r.choice(('NS', None))}}}
        return r.choice(
            [moved, *(s.taint(index, effect) for effect in ('NoSchedule', 'NoSchedule', 'NoExecute', None))]
        )

    bounds = ((None, None), (0, '50%'), (1, 0), ('100%', 0))
    strategies = [_rolling(maxSurge=surge, maxUnavailable=unavailable) for surge, unavailable in bounds]
    choices: Choices = {**_WAITING, **_HISTORY, 'updateStrategy': (*strategies, _ON_DELETE)}
    yield s.workload(s.DAEMON_SET, **_all(r, choices))
    yield from _rollout(r, s.DAEMON_SET, choices, node, node)


def job(r: Random) -> Iterator[Step]:
    def on_exit(action: str) -> Obj:
        rules = [{'action': action, 'onExitCodes': {'operator': 'In', 'values': [1]}}]
        return {'podFailurePolicy': {'rules': rules}}

    indexed = {'completions': 3, 'completionMode': 'Indexed'}
    shapes: list[Obj] = [{}, {}, {'completions': 1}, {'completions': 3}, indexed]
    shapes += [{**indexed, 'backoffLimitPerIndex': 1}, {**indexed, 'successPolicy': {'rules': [{'succeededCount': 1}]}}]
    policies: list[Obj] = [{}, {}, {'podReplacementPolicy': 'Failed'}, on_exit('Ignore'), on_exit('FailJob')]
    sizes = _all(r, {'parallelism': (None, 2, 3), 'backoffLimit': (None, 0, 1, 2)})
    yield create(s.JOB, **s.job_spec(**r.choice(shapes), **r.choice(policies), **sizes))
    while True:
        change = _one(r, {'parallelism': (0, 1, 2, 3), 'suspend': (True, None, None)})
        yield r.choice([ADVANCE, edit(s.JOB, **change), _pod(r), _pod(r, ('succeed', 'fail', 'evict'))])


def cron_job(r: Random) -> Iterator[Step]:
    target = 'CronJob/x'
    choices: Choices = {
        'concurrencyPolicy': (None, 'Forbid', 'Replace'),
        'successfulJobsHistoryLimit': (None, 0, 1),
        'failedJobsHistoryLimit': (None, 0, 2),
        'startingDeadlineSeconds': (None, None, None, 60),
    }
    spec = {'schedule': '@yearly', 'suspend': True, 'jobTemplate': {'spec': s.job_spec(backoffLimit=0)}}
    yield create(target, **spec, **_all(r, choices))
    for days_ago in range(STEPS + 1, 1, -1):
        due = 'make_due', target, days_ago
        change = edit(target, **_one(r, {**choices, 'suspend': (True,)}))
        yield r.choice([due, due, due, change, ADVANCE, _pod(r, ('succeed',)), _pod(r, ('fail', 'evict'))])


def autoscaler(r: Random) -> Iterator[Step]:
    """Each window and period is either none or longer than a run, so that no result depends on the time."""

    def rule(kind: str, value: int, select: str | None = None, window_s: int = 0) -> Obj:
        policies = [{'type': kind, 'value': value, 'periodSeconds': 1800}]
        return {'policies': policies, 'selectPolicy': select, 'stabilizationWindowSeconds': window_s}

    target = 'HorizontalPodAutoscaler/x'
    rules = [rule('Pods', 100), rule('Pods', 1), rule('Percent', 50), rule('Pods', 1, 'Disabled')]
    behavior = _all(r, {'scaleUp': rules, 'scaleDown': [*rules, rule('Pods', 100, window_s=3600)]})
    values = ('0', '10', '21', '35', '90', 'missing', 'missing 10', '40 missing', '10 30')
    metrics = {'metrics': [[external(name) for name in names.split()] for names in values]}
    choices: Choices = {'minReplicas': (None, 2, 3), 'maxReplicas': (3, 5), **metrics}
    yield s.workload(s.REPLICA_SET, **_all(r, _REPLICAS))
    scaled = {'apiVersion': 'apps/v1', 'kind': 'ReplicaSet', 'name': 'x'}
    yield create(target, scaleTargetRef=scaled, behavior=behavior, **_all(r, choices))
    for _ in range(STEPS - 3):
        yield r.choice([edit(target, **_one(r, choices)), edit(target, **_one(r, metrics)), ADVANCE])
    yield edit(s.REPLICA_SET, replicas=0)  # at any other size, the autoscaler would race with the set's controller


def budget(r: Random) -> Iterator[Step]:
    def bound() -> Obj:
        fields = ('minAvailable', 'maxUnavailable')
        return {**dict.fromkeys(fields), r.choice(fields): r.choice((None, 0, 1, 2, '0%', '50%', '100%'))}

    target = r.choice((s.DEPLOYMENT, s.REPLICA_SET, s.STATEFUL_SET, s.DAEMON_SET))
    sizes: Choices = _WAITING if target == s.DAEMON_SET else _REPLICAS
    choices: Choices = {
        'selector': (s.SELECTOR, s.SELECTOR, s.SELECTOR, {}, None),
        'unhealthyPodEvictionPolicy': (None, 'AlwaysAllow'),
    }
    yield s.workload(target, **_all(r, sizes))
    yield ADVANCE
    yield create(s.BUDGET, **bound(), **_all(r, choices))
    while True:
        edits = [edit(s.BUDGET, **bound()), edit(s.BUDGET, **_one(r, choices)), edit(target, **_one(r, sizes))]
        yield r.choice([*edits, ADVANCE, _pod(r), _pod(r, ('evict',)), _pod(r, ('evict',))])


def quota(r: Random) -> Iterator[Step]:
    target = 'ResourceQuota/x'
    limits: Choices = {'pods': (None, '0', '2', '3'), 'requests.cpu': (None, '250m'), 'count/pods': (None, '3')}
    scopes = r.choice((None, None, None, ['NotTerminating'], ['NotBestEffort']))
    if not scopes:
        counts = ('persistentvolumeclaims', 'count/things.example.com', 'example.com/x', 'requests.example.com/x')
        limits = {**limits, **dict.fromkeys(counts, (None, '2')), 'requests.storage': (None, '3Gi')}
    yield create(target, hard=_all(r, limits), scopes=scopes)
    for number in count():
        resources = r.choice(({}, {'requests': {'cpu': '100m'}}, {'limits': {'cpu': '0.2'}}))
        containers = [{'name': 'c', 'image': 'v1', 'resources': resources}]
        pod = s.bare_pod(f'p{number}', containers=containers, activeDeadlineSeconds=r.choice((None, 86_400)))
        claim = f'PersistentVolumeClaim/c{r.randrange(4)}'
        claims = [create(claim, **s.claim_spec(r.randint(1, 2), volumeName='none')), ('delete', claim)]
        yield r.choice([pod, pod, *claims, edit(target, hard=_one(r, limits)), _pod(r, ('fail', 'succeed', 'remove'))])


def volumes(r: Random) -> Iterator[Step]:
    def reference() -> Obj:
        return {'namespace': 'NS', 'name': r.choice('ab')}

    def volume() -> Step:
        kind = r.choice(('csi', 'nfs')), r.choice(('Retain', 'Delete'))
        return s.volume(r.randint(1, 2), *kind, claimRef=r.choice((None, None, reference())))

    def claim() -> Step:
        spec = s.claim_spec(r.choice((1, 1, 2)), volumeName=r.choice((None, None, None, 'NS-1', 'NS-2')))
        return create(f'PersistentVolumeClaim/{r.choice("ab")}', **spec)

    yield volume()
    yield claim()
    while True:
        target = f'PersistentVolume/NS-{r.randint(1, 2)}'
        moved = edit(target, claimRef=r.choice((None, None, {'uid': None}, reference(), {**reference(), 'uid': None})))
        policy = edit(target, persistentVolumeReclaimPolicy=r.choice(('Retain', 'Delete')))
        deletion = 'delete', r.choice((target, 'PersistentVolumeClaim/a', 'PersistentVolumeClaim/b'))
        yield r.choice([volume(), claim(), claim(), moved, moved, policy, deletion])


FAMILIES = (deployment, replica_set, stateful_set, daemon_set, job, cron_job, autoscaler, budget, quota, volumes)


def case_of(seed: int) -> Case:
    family = FAMILIES[seed % len(FAMILIES)]
    return Case(f'{family.__name__} {seed}', [*islice(family(Random(seed)), STEPS)])
