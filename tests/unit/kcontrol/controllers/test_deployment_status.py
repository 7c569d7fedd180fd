"""The Progressing condition of a Deployment."""

from datetime import UTC, datetime

from kcontrol.controllers.deployment.status import plan_status, with_note
from kcore.meta.objects import get_condition

NOW = datetime(2026, 1, 2, tzinfo=UTC)
EARLIER = '2026-01-01T00:00:00Z'


def test_the_end_of_a_rollout_updates_the_condition_and_is_no_transition():
    running = {'type': 'Progressing', 'status': 'True', 'reason': 'ReplicaSetUpdated', 'lastTransitionTime': EARLIER}
    spec = {'replicas': 1, 'progressDeadlineSeconds': 600}
    deployment = {'metadata': {'name': 'web'}, 'spec': spec, 'status': {'conditions': [running]}}
    new = {'metadata': {'name': 'web-1'}, 'spec': {'replicas': 1}, 'status': {'replicas': 1, 'availableReplicas': 1}}
    status = plan_status(deployment, new, [new], NOW)
    assert get_condition({'status': status}, 'Progressing') == running | {
        'reason': 'NewReplicaSetAvailable',
        'message': 'ReplicaSet "web-1" has successfully progressed.',
        'lastUpdateTime': '2026-01-02T00:00:00Z',
    }


def test_a_deployment_without_a_deadline_gets_no_condition():
    deployment = {'spec': {'progressDeadlineSeconds': 2**31 - 1}, 'status': {'replicas': 1}}
    assert with_note(deployment, ('True', 'NewReplicaSetCreated', ''), NOW) == {'replicas': 1}
