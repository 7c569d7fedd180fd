"""Controllers whose pass is cut off between two writes. `tests.outside.controller_faults` searches for such cases."""

import pytest

from tests.support.testing.objects import obj

RUNS_ONCE = {'spec': {'restartPolicy': 'Never', 'containers': [{'name': 'c', 'image': 'work'}]}}


@pytest.mark.parametrize(
    'rule',
    [
        {'verb': 'create', 'resource': 'jobs', 'applied': True},
        {'resource': 'cronjobs/status', 'skip': 1},
    ],
)
async def test_a_cron_job_records_its_run_before_it_deletes_the_job(shared_cluster, rule):
    cluster = shared_cluster
    cluster.image('work', run_for='5s')
    spec = {
        'schedule': f'{(cluster.clock.now().minute + 2) % 60} * * * *',
        'successfulJobsHistoryLimit': 0,
        'jobTemplate': {'spec': {'template': RUNS_ONCE}},
    }
    fault = cluster.faults.add(status=504, count=1, **rule)
    await cluster.apply(obj('CronJob', 'hourly', 'batch/v1', spec=spec))
    await cluster.clock.advance('3m')
    assert fault.injected == 1
    assert [w.verb for w in cluster.writes if w.resource == 'jobs.batch' and w.verb != 'update'] == ['create', 'delete']
    assert (await cluster.get('cronjob/hourly'))['status'].keys() == {'lastScheduleTime', 'lastSuccessfulTime'}
