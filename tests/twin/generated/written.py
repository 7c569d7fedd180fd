"""Written cases, for states that few seeds reach."""

from kcore.meta.objects import Obj
from tests.twin.generated import steps as s
from tests.twin.generated.steps import ADVANCE, Case, Step, create, edit

_CLAIM = 'PersistentVolumeClaim/a'
_RECREATE = {'type': 'Recreate', 'rollingUpdate': None}
_TAINT_ALL_NODES = [s.taint(index, 'NoSchedule') for index in range(3)]


def _retention(**policy: str) -> Obj:
    return {s.RETENTION: policy}


def _image(target: str, image: str, **more: object) -> Step:
    return edit(target, template=s.with_image(image), **more)


def _daemon_set(surge: int | str, unavailable: int | str) -> Step:
    bounds = {'maxSurge': surge, 'maxUnavailable': unavailable}
    return s.workload(s.DAEMON_SET, updateStrategy={'rollingUpdate': bounds})


_STEPS: dict[str, list[Step]] = {
    'budget without a bound': [
        s.workload(s.DEPLOYMENT, replicas=2), ADVANCE, create(s.BUDGET, selector=s.SELECTOR), ('pod', 0, 'evict'),
    ],
    'budget that cannot be computed': [
        s.workload(s.DAEMON_SET), ADVANCE, create(s.BUDGET, selector=s.SELECTOR, maxUnavailable=1),
    ],
    'daemon_set surges beside an unready pod': [
        _daemon_set(1, 0), ADVANCE, ('pod', 0, 'unready'), _image(s.DAEMON_SET, 'v2'),
    ],
    **{
        f'daemon_set desires no node, with maxSurge {surge} and maxUnavailable {unavailable}': [
            _daemon_set(surge, unavailable), ADVANCE, *_TAINT_ALL_NODES, _image(s.DAEMON_SET, 'v2'),
            ('pod', 0, 'unready'), ADVANCE,
        ]
        for surge, unavailable in [('50%', 0), (0, '50%'), (1, 0), (0, 1)]
    },
    'daemon_set desires no node in the middle of a surge': [
        _daemon_set('100%', 0), ADVANCE, _image(s.DAEMON_SET, 'v2'), *_TAINT_ALL_NODES, ADVANCE,
    ],
    'daemon_set is stuck on a node that gets a taint': [
        s.workload(s.DAEMON_SET), ADVANCE, _image(s.DAEMON_SET, 'bad'), ADVANCE, ADVANCE, s.taint(0, 'NoSchedule'),
    ],
    'daemon_set counts revisions in use towards its limit': [
        s.workload(s.DAEMON_SET, revisionHistoryLimit=1), ADVANCE, _image(s.DAEMON_SET, 'v2'),
        _image(s.DAEMON_SET, 'v3'),
    ],
    'deployment grows before it recreates': [
        s.workload(s.DEPLOYMENT, strategy=_RECREATE), ADVANCE, _image(s.DEPLOYMENT, 'v2', replicas=3), ADVANCE,
    ],
    'deployment leaves a stuck rollout by Recreate': [
        s.workload(s.DEPLOYMENT, replicas=2), ADVANCE, _image(s.DEPLOYMENT, 'bad'),
        _image(s.DEPLOYMENT, 'v2', replicas=1, strategy=_RECREATE),
    ],
    'job succeeds while an evicted pod ends': [
        create(s.JOB, **s.job_spec(parallelism=2, backoffLimit=0, podReplacementPolicy='Failed')), ADVANCE,
        ('pod', 0, 'evict'), ('pod', 0, 'succeed'), ADVANCE,
    ],
    'quota sees a create fail': [
        create('ResourceQuota/x', hard={'persistentvolumeclaims': '2'}), *[create(_CLAIM, **s.claim_spec(1))] * 2,
    ],
    'replica_set selects a failed pod': [s.bare_pod('stray'), ('pod', 0, 'fail'), s.workload(s.REPLICA_SET)],
    'stateful_set loses a pod that it has not reached': [
        s.stateful_set(replicas=2, **_retention(whenScaled='Delete')), ADVANCE, ADVANCE, ('pod', 0, 'unready'),
        edit(s.STATEFUL_SET, replicas=1), ('pod', 1, 'evict'), ADVANCE,
    ],
    'stateful_set is told to retain the claim of an unready pod': [
        s.stateful_set(**_retention(whenDeleted='Delete')), ('pod', 0, 'unready'),
        edit(s.STATEFUL_SET, **_retention(whenDeleted='Retain')),
    ],
    'volumes that lose their reference': [
        s.volume(1, 'nfs', 'Retain'), create(_CLAIM, **s.claim_spec(1)), edit('PersistentVolume/NS-1', claimRef=None),
        create('PersistentVolumeClaim/b', **s.claim_spec(1)),
        edit('PersistentVolume/NS-1', claimRef={'name': 'b', 'uid': None}),
    ],
    'volumes of a driver are released': [
        s.volume(1, 'csi', 'Delete'), create(_CLAIM, **s.claim_spec(1)), ('delete', _CLAIM),
    ],
}  # fmt: skip
WRITTEN = [Case(name, steps) for name, steps in _STEPS.items()]
