"""Upstream's conformance tests of success policies and limits per index, with simulated pods.

Source: test/e2e/apps/job.go. An expected 0 is also met by an absent field.
"""

import pytest

from kcore.meta.objects import get_condition
from kubeling.testing import Cluster, Container
from tests.support.conformance.controllers.workloads import template

pytestmark = pytest.mark.kubeling
IDLE = {'active': 0, 'ready': 0, 'terminating': 0}
FAIL_INDEX = {'rules': [{'action': 'FailIndex', 'onExitCodes': {'operator': 'In', 'values': [1]}}]}
CASES = {
    'Job with successPolicy should succeeded when all indexes succeeded': (
        'succeeds', {'parallelism': 2, 'completions': 2, 'successPolicy': {'rules': [{'succeededCount': 2}]}},
        {**IDLE, 'succeeded': 2, 'failed': 0},
    ),
    'Job with successPolicy succeededIndexes rule should succeeded even when some indexes remain pending': (
        'odd-fails', {'parallelism': 2, 'completions': 5, 'successPolicy': {'rules': [{'succeededIndexes': '0'}]}},
        {**IDLE, 'succeeded': 1, 'completedIndexes': '0'},
    ),
    'Job with successPolicy succeededCount rule should succeeded even when some indexes remain pending': (
        'odd-fails',
        {
            'parallelism': 2, 'completions': 5, 'backoffLimit': 2**31 - 1,
            'successPolicy': {'rules': [{'succeededCount': 1}]},
        },
        {**IDLE, 'succeeded': 1, 'completedIndexes': '0'},
    ),
    'Job should execute all indexes despite some failing when using backoffLimitPerIndex': (
        'odd-fails', {'parallelism': 2, 'completions': 4, 'backoffLimitPerIndex': 1},
        {'failedIndexes': '1,3', 'completedIndexes': '0,2', 'failed': 4, 'succeeded': 2},
    ),
    'Job should terminate job execution when the number of failed indexes exceeds maxFailedIndexes': (
        'fails', {'parallelism': 1, 'completions': 4, 'backoffLimitPerIndex': 0, 'maxFailedIndexes': 0},
        {'failedIndexes': '0', 'failed': 1},
    ),
    'Job should mark indexes as failed when the FailIndex action is matched in podFailurePolicy': (
        'odd-fails', {'parallelism': 2, 'completions': 2, 'backoffLimitPerIndex': 1, 'podFailurePolicy': FAIL_INDEX},
        {'failedIndexes': '1', 'completedIndexes': '0', 'failed': 1, 'succeeded': 1},
    ),
}  # fmt: skip


async def task(container: Container) -> int:
    return {'succeeds': 0, 'fails': 1, 'odd-fails': int(container.env['JOB_COMPLETION_INDEX']) % 2}[container.env['DO']]


@pytest.mark.parametrize(
    ('behaviour', 'spec', 'status'),
    [pytest.param(*case, marks=pytest.mark.conformance(name), id=name[4:64]) for name, case in CASES.items()],
)
async def test_an_indexed_job_ends_as_its_policy_or_its_limits_say(behaviour, spec, status):
    async with Cluster(nodes=1) as cluster:
        cluster.image('task', task)
        pod = template('task', restartPolicy='Never')
        pod['spec']['containers'][0]['env'] = [{'name': 'DO', 'value': behaviour}]
        spec = {'completionMode': 'Indexed', 'template': pod, **spec}
        await cluster.apply({'apiVersion': 'batch/v1', 'kind': 'Job', 'metadata': {'name': 'j'}, 'spec': spec})
        job = await cluster.eventually('job/j', 'Complete' if 'successPolicy' in spec else 'Failed', within='5m')
    if 'successPolicy' in spec:
        assert {get_condition(job, kind)['reason'] for kind in ('SuccessCriteriaMet', 'Complete')} == {'SuccessPolicy'}
    assert {key: job['status'].get(key, 0) for key in status} == status
