"""The plans that follow nodes: taints, evictions, address ranges and stranded pods."""

from datetime import timedelta

import pytest

from kcontrol.controllers.nodeipam.plan import allocate
from kcontrol.controllers.nodelifecycle import plan as nodes
from kcontrol.controllers.podgc import plan as podgc
from kcontrol.controllers.tainteviction.plan import Seen, dated, evict_in_s, first_seen
from tests.support.kcontrol.plan_inputs import pod

__all__ = ['pod']


def node(name: str, ready: str | None = 'True', zone: str = '', taints=(), **spec) -> dict:
    labels = {'topology.kubernetes.io/zone': zone} if zone else {}
    status = {'conditions': [{'type': 'Ready', 'status': ready}]} if ready else {}
    return {'metadata': {'name': name, 'labels': labels}, 'spec': {'taints': list(taints), **spec}, 'status': status}


def test_conditions_become_taints_and_foreign_taints_stay(now, golden):
    foreign = {'key': 'team', 'value': 'x', 'effect': 'NoExecute'}
    golden(
        'node-taints',
        {
            'ready': nodes.wanted_taints(node('a', taints=[foreign]), 'now', now),
            'not-ready': nodes.wanted_taints(node('a', 'False', taints=[foreign]), 'now', now),
            'not-ready-limited': nodes.wanted_taints(node('a', 'False'), 'later', now),
            'unknown': nodes.wanted_taints(node('a', 'Unknown', unschedulable=True), 'now', now),
            'never-posted': nodes.unknown_conditions(node('a', None), now),
            'silent': nodes.unknown_conditions(node('a'), now),
        },
    )
    tainted = node('a', 'False')
    tainted['spec']['taints'] = nodes.wanted_taints(tainted, 'now', now)
    assert nodes.wanted_taints(tainted, 'now', now) is None
    spared = nodes.wanted_taints(tainted, 'never', now)
    assert [(t['key'], t['effect']) for t in spared] == [(nodes.NOT_READY, 'NoSchedule')]
    assert nodes.wanted_taints({**tainted, 'status': node('a')['status']}, 'now', now) == []


def test_evictions_stop_when_all_nodes_are_down_and_slow_down_in_an_unhealthy_zone():
    assert nodes.eviction_rates([node('a', 'Unknown'), node('b', 'False')]) == {'': 0.0}
    assert nodes.eviction_rates([node('a', 'Unknown'), node('b')]) == {'': nodes.EVICTIONS_PER_S}
    small = [node(f'n{i}', 'Unknown' if i < 6 else 'True') for i in range(10)]
    assert nodes.eviction_rates(small) == {'': 0.0}
    large = [node(f'n{i}', 'Unknown' if i < 40 else 'True') for i in range(60)]
    assert nodes.eviction_rates(large) == {'': nodes.SLOW_EVICTIONS_PER_S}
    two = [node('a', 'Unknown', 'x'), node('b', 'Unknown', 'x'), node('c', 'True', 'y')]
    assert nodes.eviction_rates(two) == {':x': nodes.EVICTIONS_PER_S, ':y': nodes.EVICTIONS_PER_S}


def test_a_zone_gets_one_no_execute_taint_every_ten_seconds():
    limiter = nodes.Limiter()
    taken = [at for at in range(40) if limiter.take('z', {'z': 0.1}, float(at))]
    assert taken == [0, 10, 20, 30]
    assert not limiter.take('z', {'z': 0.0}, 1000.0)


def test_a_node_counts_as_silent_only_after_the_grace_period_since_its_last_heartbeat():
    heart = nodes.Heartbeat(since=0.0)
    lease = {'spec': {'renewTime': '1'}}
    heart.observe(node('a'), lease, 10.0)
    assert not nodes.silent(node('a'), heart, 60.0, 50, 60)
    assert nodes.silent(node('a'), heart, 60.1, 50, 60)
    heart.observe(node('a'), {'spec': {'renewTime': '2'}}, 60.0)
    assert not nodes.silent(node('a'), heart, 100.0, 50, 60)
    assert not nodes.silent(node('a', None), heart, 115.0, 50, 60)


@pytest.mark.parametrize(
    ('tolerations', 'expected'),
    [
        ([], 0.0),
        ([{'operator': 'Exists'}], None),
        ([{'key': 'k', 'operator': 'Exists', 'tolerationSeconds': 300}], 290.0),
        ([{'key': 'k', 'operator': 'Exists', 'tolerationSeconds': 5}], 0.0),
        ([{'key': 'k', 'value': 'other', 'tolerationSeconds': 300}], 0.0),
        ([{'key': 'k', 'value': 'v', 'effect': 'NoSchedule'}], 0.0),
        ([{'key': 'k', 'value': 'v', 'effect': 'NoExecute'}], None),
        ([{'operator': 'Exists'}, {'key': 'k', 'operator': 'Exists', 'tolerationSeconds': 60}], 50.0),
    ],
)
def test_a_pod_is_evicted_when_its_toleration_of_a_taint_runs_out(tolerations, expected, now, ago):
    taint = {'key': 'k', 'value': 'v', 'effect': 'NoExecute', 'timeAdded': ago(10)}
    soft = {'key': 'soft', 'effect': 'NoSchedule'}
    assert evict_in_s({'spec': {'tolerations': tolerations}}, [soft, taint], now) == expected


def test_a_taint_without_a_time_counts_from_when_it_was_first_seen(now):
    taint = {'key': 'k', 'value': 'v', 'effect': 'NoExecute'}
    pod = {'spec': {'tolerations': [{'key': 'k', 'operator': 'Exists', 'tolerationSeconds': 60}]}}
    seen: Seen = {}
    for passed, wait in ((0, 60.0), (20, 40.0), (61, 0.0)):
        later = now + timedelta(seconds=passed)
        seen = first_seen([taint], seen, later)
        assert evict_in_s(pod, dated([taint], seen), later) == wait
    assert first_seen([], seen, now) == {}, 'a taint that went and comes back starts anew'


def test_each_node_gets_the_lowest_free_network():
    assert allocate('127.64.0.0/16', []) == '127.64.0.0/24'
    assert allocate('127.64.0.0/16', ['127.64.0.0/24', '127.64.2.0/24']) == '127.64.1.0/24'
    assert allocate('127.64.0.0/16', ['127.64.0.0/22', 'fd00::/64']) == '127.64.4.0/24'
    assert allocate('127.64.0.0/23', ['127.64.0.0/24', '127.64.1.0/24']) is None


def test_pod_gc_removes_stranded_and_surplus_finished_pods(pod, golden):
    pods = [
        pod('fine'),
        pod('gone', node='lost'),
        pod('done', phase='Succeeded', age=500),
        pod('done-2', phase='Failed', age=100),
        pod('never', node='', deleting=True),
        pod('out', node='dead', deleting=True),
    ]
    doomed = podgc.plan(pods, ['lost'], ['dead'], 1)
    golden('podgc', [[d.pod['metadata']['name'], d.why, d.fail_first, d.disrupted] for d in doomed])
