"""What one tenant's large object costs the controllers and the scheduler, which all tenants share."""

from datetime import UTC, datetime
from functools import partial
from types import SimpleNamespace

import pytest

from kcontrol.controllers.endpoints import plan as endpoints
from kcontrol.controllers.endpointslice import plan as slices
from kcontrol.controllers.job import plan as jobs
from kcontrol.controllers.job.indexes import INDEX
from kcontrol.controllers.statefulset import plan as sets
from kcontrol.scheduler.framework import ClusterEvent
from kcontrol.scheduler.plugins import ports
from kcontrol.scheduler.podinfo import HostPort
from kcore.steps import SteppedJob, at_once
from tests.support.cost import steps
from tests.support.memory import allocations

NOW = datetime(2026, 1, 1, tzinfo=UTC)
META = {'name': 'x', 'namespace': 'default', 'uid': 'u'}
HUGE = 300_000
ENDPOINT_PLANS = [endpoints.plan, lambda service, pods: slices.plan(service, pods, [], {})]


def peak_bytes(call) -> int:
    with allocations() as allocated:
        call()
    return allocated.peak


@pytest.mark.parametrize(
    'more', [{}, {'backoffLimitPerIndex': 1}, {'successPolicy': {'rules': [{'succeededIndexes': f'0-{HUGE - 1}'}]}}]
)
def test_a_pass_over_a_job_does_not_list_all_its_indexes(more):
    spec = {'completionMode': 'Indexed', 'completions': HUGE, 'parallelism': 2, 'template': {}, **more}
    plan = partial(jobs.plan, {'metadata': META, 'spec': spec}, [], NOW)
    assert peak_bytes(plan) < 100_000
    assert plan().create == (0, 1)


def test_a_parallel_stateful_set_creates_its_pods_in_batches():
    owner = {'metadata': META, 'spec': {'replicas': HUGE, 'podManagementPolicy': 'Parallel'}}
    assert len(sets.plan(sets.view_of(owner, 'a', 'a', [], NOW)).create) == 500


@pytest.mark.parametrize('plan', ENDPOINT_PLANS)
@pytest.mark.parametrize('named', [False, True])
def test_endpoints_cost_the_sum_of_ports_and_pods_not_their_product(plan, named):
    def cost(count):
        declared = [{'name': f'p{n}', 'port': n + 1, 'targetPort': f'p{n}' if named else 80} for n in range(count)]
        spec = {'containers': [{'ports': [{'name': p['name'], 'containerPort': 80} for p in declared if named]}]}
        pods = [
            {'metadata': META | {'uid': str(n)}, 'spec': spec, 'status': {'podIP': f'127.64.0.{n}'}}
            for n in range(1 if named else count)
        ]
        return steps(lambda: at_once(plan({'metadata': META, 'spec': {'ports': declared}}, pods)))

    assert cost(200) < 5 * cost(50)


@pytest.mark.parametrize('plan', ENDPOINT_PLANS)
def test_the_endpoints_of_a_large_service_are_planned_with_a_pause(plan):
    pods = [{'metadata': META | {'uid': str(n)}, 'spec': {}, 'status': {'podIP': '127.64.0.1'}} for n in range(500)]
    job = SteppedJob(plan({'metadata': META, 'spec': {}}, pods))
    assert [job.advance(), job.advance()] == [False, True]
    assert str(job.result).count('127.64.0.1') == 500


def test_host_ports_of_two_pods_are_compared_in_linear_time():
    def cost(count):
        pods = [SimpleNamespace(ports=[HostPort('', kind, n) for n in range(count)]) for kind in ('TCP', 'UDP')]
        return steps(partial(ports.PLUGIN.hints[ClusterEvent.POD_DELETE], *pods, None))

    assert cost(200) < 5 * cost(50)


@pytest.mark.parametrize('mode', ['Indexed', 'NonIndexed'])
def test_a_job_without_surplus_pods_does_not_rank_them(monkeypatch, mode):
    monkeypatch.delattr(jobs, '_least_advanced_first')
    spec = {'completionMode': mode, 'completions': 9, 'parallelism': 3, 'template': {}}
    pods = [{'metadata': META | {'uid': index, 'annotations': {INDEX: index}}} for index in '01']
    step = jobs.plan({'metadata': META, 'spec': spec}, pods, NOW)
    assert (len(step.create), step.delete) == (1, ())
