"""How a change of a Deployment's size is spread over its ReplicaSets during a rollout."""

import pytest

from kcontrol.controllers.deployment.history import DESIRED, MAX
from kcontrol.controllers.deployment.rollout import proportional


def scaled(goal, new, old, *, allowed='13', observed=0, strategy='RollingUpdate', available=0):
    """The sizes of the new and the old set. allowed: their note of the most pods that the Deployment could have."""

    def replica_set(name, size, year):
        notes = {DESIRED: str(goal)} | ({} if allowed is None else {MAX: allowed})
        metadata = {'name': name, 'creationTimestamp': f'{year}-01-01T00:00:00Z', 'annotations': notes}
        return {'metadata': metadata, 'spec': {'replicas': size}, 'status': {'availableReplicas': available}}

    spec = {'replicas': goal, 'strategy': {'type': strategy, 'rollingUpdate': {'maxSurge': 3, 'maxUnavailable': 2}}}
    deployment = {'spec': spec, 'status': {'replicas': observed}}
    sizes = proportional(deployment, replica_set('new', new, 2026), [replica_set('old', old, 2025)])
    return sizes.get('new', new), sizes.get('old', old)


@pytest.mark.parametrize(
    ('goal', 'before', 'given', 'after'),
    [
        (15, (5, 8), {}, (7, 11)),
        (5, (5, 8), {}, (3, 5)),
        (10, (5, 8), {}, (5, 8)),
        (0, (5, 8), {}, (0, 0)),
        # Without a readable note the Deployment's status tells the earlier total. Without that the largest gets all.
        (15, (5, 8), {'allowed': None, 'observed': 13}, (7, 11)),
        (15, (5, 8), {'allowed': 'many', 'observed': 13}, (7, 11)),
        (15, (5, 8), {'observed': 18}, (7, 11)),
        (15, (5, 8), {'allowed': None}, (5, 13)),
        # Of two equal sets the newer grows first, and the older shrinks first.
        (8, (5, 5), {'allowed': '10'}, (6, 5)),
        (6, (5, 5), {'allowed': '10'}, (5, 4)),
        # A single set with pods gets the whole size, and without any the newest does.
        (15, (0, 8), {}, (0, 15)),
        (15, (0, 0), {}, (15, 0)),
        (5, (5, 3), {'available': 5}, (5, 0)),
        (5, (5, 3), {'available': 4, 'allowed': '8'}, (5, 3)),
        (15, (5, 8), {'strategy': 'Recreate'}, (5, 8)),
    ],
)
def test_each_set_keeps_its_share_of_the_pods_that_the_deployment_may_have(*, goal, before, given, after):
    assert scaled(goal, *before, **given) == after
