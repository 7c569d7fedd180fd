"""Tables of QoS classes, oom_score_adj, limits, and the containers that exceed a limit."""

import pytest

from knode.pods.resources import limits_of, oom_score, pod_limits, qos_class, requests, rlimits
from knode.pods.sizes import suspects

MI = 1 << 20


def container(name='c', requests=None, limits=None, **more):
    return {'name': name, 'image': 'x', 'resources': {'requests': requests or {}, 'limits': limits or {}}, **more}


BOTH = {'cpu': '1', 'memory': '1Gi'}


@pytest.mark.parametrize(
    ('spec', 'expected'),
    [
        ({'containers': [container()]}, 'BestEffort'),
        ({'containers': [container(requests={'cpu': '0'})]}, 'BestEffort'),
        ({'containers': [container(requests={'ephemeral-storage': '1Gi'})]}, 'BestEffort'),
        ({'containers': [container(limits=BOTH)]}, 'Guaranteed'),
        ({'containers': [container(requests={'cpu': '1000m', 'memory': '1024Mi'}, limits=BOTH)]}, 'Guaranteed'),
        ({'containers': [container(requests={'cpu': '500m'}, limits=BOTH)]}, 'Burstable'),
        ({'containers': [container(limits={'memory': '1Gi'})]}, 'Burstable'),
        ({'containers': [container(limits=BOTH), container('d')]}, 'Burstable'),
        ({'containers': [container(limits=BOTH)], 'initContainers': [container('i')]}, 'Burstable'),
        ({'containers': [container()], 'resources': {'limits': BOTH}}, 'Guaranteed'),
        ({'containers': [container()], 'resources': {'requests': {'cpu': '1'}}}, 'Burstable'),
    ],
)
def test_the_qos_class_follows_from_requests_and_limits(spec, expected):
    assert qos_class(spec) == expected


@pytest.mark.parametrize(
    ('spec', 'expected'),
    [
        ({'containers': [container()]}, 1000),
        ({'containers': [container(limits=BOTH)]}, -997),
        ({'containers': [container(requests={'memory': '1Gi'})]}, 750),
        ({'containers': [container(requests={'cpu': '1'})]}, 999),
        ({'containers': [container(requests={'memory': '4Gi'})]}, 3),
        ({'containers': [container()], 'priorityClassName': 'system-node-critical'}, -997),
    ],
)
def test_the_more_memory_a_container_requests_the_later_it_is_oom_killed(spec, expected):
    assert oom_score({'spec': spec}, spec['containers'][0], {'memory': '4Gi'}, qos_class(spec)) == expected


def test_a_sidecar_is_not_oom_killed_before_the_main_containers():
    side = container('s', requests={'memory': '1Mi'}, restartPolicy='Always')
    spec = {'containers': [container(requests={'memory': '2Gi'})], 'initContainers': [side]}
    assert oom_score({'spec': spec}, side, {'memory': '4Gi'}, qos_class(spec)) == 500


def test_pod_level_resources_replace_the_sum_of_the_containers():
    spec = {'containers': [container(requests={'cpu': '1', 'memory': '1Gi'})], 'resources': {'requests': {'cpu': '3'}}}
    assert requests({'spec': spec}) == {'cpu': 3000, 'memory': 1 << 30}


SIZED = container(requests={'cpu': '100m'}, limits={'cpu': '300m', 'memory': '64Mi'})


@pytest.mark.parametrize(
    ('spec', 'expected'),
    [
        ({'containers': [SIZED, SIZED]}, (200, 600, 128 * MI)),
        ({'containers': [SIZED], 'overhead': {'cpu': '10m', 'memory': '1Mi'}}, (110, 310, 65 * MI)),
        ({'containers': [SIZED], 'initContainers': [container(limits={'cpu': '1'})]}, (1000, 1000, 0)),
        ({'containers': [SIZED, container()]}, (100, 0, 0)),
        (
            {'containers': [SIZED], 'resources': {'requests': {'cpu': '1'}, 'limits': {'cpu': '2'}}},
            (1000, 2000, 64 * MI),
        ),
    ],
)
def test_a_pod_has_a_weight_and_is_limited_in_what_all_of_it_limits(spec, expected):
    totals = pod_limits({'spec': spec}, 0)
    assert (totals.pod_cpu_request_milli, totals.pod_cpu_milli, totals.pod_memory_bytes) == expected


def test_a_container_without_a_cpu_request_has_the_weight_of_its_pods_limit():
    pod = {'spec': {'containers': [container()], 'resources': {'limits': {'cpu': '2'}}}}
    assert limits_of(pod, container(), pod_limits(pod, 0)).cpu_request_milli == 2000


def test_limits_go_to_the_cgroup_and_a_generous_rlimit_to_each_process():
    c = container(requests={'cpu': '250m'}, limits={'cpu': '500m', 'memory': '64Mi'})
    pod = {'spec': {'containers': [c]}}
    limits = limits_of(pod, c, pod_limits(pod, 100))
    assert (limits.cpu_milli, limits.cpu_request_milli, limits.memory_bytes, limits.pod_pids) == (
        500,
        250,
        64 * MI,
        100,
    )
    assert rlimits(c) == {'RLIMIT_CORE': (0, 0), 'RLIMIT_DATA': (1152 * MI, 1152 * MI)}
    assert rlimits(container()) == {'RLIMIT_CORE': (0, 0)}


@pytest.mark.parametrize(
    ('pod_limit', 'used', 'expected'),
    [
        ({}, {'a0': 64, 'b0': 500}, []),
        ({}, {'a0': 65, 'b0': 500}, [('a', 64)]),
        ({'memory': '100Mi'}, {'a0': 20, 'b0': 90}, [('b', 80)]),
        ({'memory': '100Mi'}, {'a0': 70, 'b0': 90}, [('a', 64)]),
    ],
)
def test_the_watchdog_picks_the_containers_that_are_over_a_memory_limit(make_record, *, pod_limit, used, expected):
    spec = {
        'containers': [container('a', limits={'memory': '64Mi'}), container('b')],
        'resources': {'limits': pod_limit},
    }
    running = {n: make_record(n) for n in ('a', 'b')}
    found = suspects(spec, running, {i: n * MI for i, n in used.items()})
    assert [(r.name, most // MI) for r, most in found] == expected
