"""One pass over a Deployment, compared with the golden plans."""

import dataclasses

import pytest

from kcontrol.controllers.deployment.history import template_hash
from kcontrol.controllers.deployment.plan import DeploymentView, plan
from kcontrol.controllers.deployment.status import plan_status
from kcontrol.numbers import resolve_percentage, rollout_bounds
from tests.support.kcontrol.plan_inputs import names, rs


def deployment(**spec) -> dict:
    base = {
        **rs(4)['spec'],
        'strategy': {'type': 'RollingUpdate'},
        'progressDeadlineSeconds': 600,
        'revisionHistoryLimit': 1,
    }
    meta = {
        'name': 'web',
        'namespace': 'default',
        'uid': 'd',
        'generation': 3,
        'annotations': {'kubernetes.io/change-cause': 'why'},
    }
    return {'metadata': meta, 'spec': {**base, **spec}}


def old_set(name: str, size: int, available: int, revision: int, **template) -> dict:
    return {
        'metadata': {
            'name': name,
            'uid': name,
            'creationTimestamp': f'2026-01-01T00:00:0{revision}Z',
            'generation': 1,
            'annotations': {
                'deployment.kubernetes.io/revision': str(revision),
                'deployment.kubernetes.io/desired-replicas': '4',
            },
        },
        'spec': {
            'replicas': size,
            'template': {'metadata': {'labels': {'app': 'web', 'pod-template-hash': name}}, 'spec': template},
        },
        'status': {
            'replicas': size,
            'availableReplicas': available,
            'readyReplicas': available,
            'observedGeneration': 1,
        },
    }


SCENES = {
    'first': lambda: DeploymentView(deployment(), ()),
    'second-template': lambda: DeploymentView(deployment(), (old_set('a', 4, 4, 1, image=1),)),
    'grow-and-shrink': lambda: DeploymentView(
        deployment(), (old_set('a', 4, 4, 1, image=1), old_set('b', 1, 1, 2, containers=[]))
    ),
    'sick-old-pods-first': lambda: DeploymentView(
        deployment(),
        (old_set('a', 3, 1, 1, image=1), old_set('c', 1, 1, 2, image=2), old_set('b', 1, 0, 3, containers=[])),
    ),
    'roll-back': lambda: DeploymentView(
        deployment(), (old_set('a', 0, 0, 1, containers=[]), old_set('b', 4, 4, 2, image=1))
    ),
    'history': lambda: DeploymentView(
        deployment(),
        (old_set('a', 0, 0, 1, image=1), old_set('b', 0, 0, 2, image=2), old_set('c', 4, 4, 3, containers=[])),
    ),
    'resized': lambda: DeploymentView(
        deployment(replicas=10), (old_set('a', 3, 3, 1, image=1), old_set('b', 2, 1, 2, containers=[]))
    ),
    'paused': lambda: DeploymentView(deployment(paused=True), (old_set('a', 4, 4, 1, image=1),)),
    'recreate-down': lambda: DeploymentView(
        deployment(strategy={'type': 'Recreate'}), (old_set('a', 4, 4, 1, image=1),)
    ),
    'recreate-waits': lambda: DeploymentView(
        deployment(strategy={'type': 'Recreate'}), (old_set('a', 0, 0, 1, image=1),), True
    ),
    'recreate-up': lambda: DeploymentView(deployment(strategy={'type': 'Recreate'}), (old_set('a', 0, 0, 1, image=1),)),
}


@pytest.mark.parametrize('scene', SCENES)
def test_one_pass_over_a_deployment_matches_the_golden_plan(scene, golden):
    decided = plan(SCENES[scene]())
    shown = dataclasses.asdict(decided)
    shown['scale'] = [
        {'rs': s.rs['metadata']['name'], 'replicas': s.replicas, 'marks': s.annotations} for s in decided.scale
    ]
    shown['delete'] = names(decided.delete)
    golden(f'deployment-{scene}', shown)


def test_a_stalled_rollout_is_overdue_at_its_deadline(now, ago, golden):
    held = {
        'type': 'Progressing',
        'status': 'True',
        'reason': 'ReplicaSetUpdated',
        'lastUpdateTime': ago(600),
        'lastTransitionTime': ago(900),
    }
    new = old_set('b', 4, 1, 2, containers=[])
    d = {
        **deployment(),
        'status': {
            'replicas': 4,
            'updatedReplicas': 4,
            'readyReplicas': 1,
            'availableReplicas': 1,
            'conditions': [held],
        },
    }
    golden('deployment-status-overdue', plan_status(d, new, [new], now))
    held['lastUpdateTime'] = ago(599)
    assert plan_status(d, new, [new], now)['conditions'][0]['reason'] == 'ReplicaSetUpdated'


def test_the_template_hash_is_stable_and_counts_collisions():
    template = {'metadata': {'labels': {'a': 'b'}}, 'spec': {'x': 1}}
    assert template_hash(template, 0) == template_hash({'spec': {'x': 1}, 'metadata': {'labels': {'a': 'b'}}}, 0)
    assert len({template_hash(template, n) for n in range(5)}) == 5


@pytest.mark.parametrize(
    ('value', 'total', 'up', 'expected'),
    [
        ('25%', 10, True, 3),
        ('25%', 10, False, 2),
        ('0%', 10, True, 0),
        ('100%', 7, False, 7),
        (4, 1, True, 4),
        (None, 9, True, 0),
    ],
)
def test_percentages_round_up_or_down_as_requested(value, total, up, expected):
    assert resolve_percentage(value, total, up=up) == expected


def test_zero_surge_and_zero_unavailable_allow_one_unavailable_pod():
    assert rollout_bounds(0, 0, 5) == (0, 1)
    assert rollout_bounds('1%', '1%', 5) == (1, 0)
    with pytest.raises(ValueError, match='neither'):
        resolve_percentage('many', 5, up=True)
