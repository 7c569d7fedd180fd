"""Rules that look beyond one node: pod affinity, anti-affinity, topology spread."""

import pytest

from kcontrol.scheduler.tally import Question
from kcontrol.scheduler.terms import parse_pod_terms, pod_selector
from tests.support.memory import allocations

ZONE = 'topology.kubernetes.io/zone'
HOST = 'kubernetes.io/hostname'
REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution'
PREFERRED = 'preferredDuringSchedulingIgnoredDuringExecution'


def term(key=ZONE, **labels):
    return {'topologyKey': key, 'labelSelector': {'matchLabels': labels}}


@pytest.fixture
def zones(bench, node):
    """Two zones of two nodes."""
    bench.nodes(*(node(f'{z}{i}', labels={ZONE: z}) for z in 'ab' for i in (1, 2)))
    return bench


def test_pod_affinity_places_a_pod_in_the_zone_of_the_matching_pod(zones, pod):
    zones.pods(pod('db', labels={'app': 'db'}, nodeName='b1'))
    zones.pods(*(pod(f'p{i}', affinity={'podAffinity': {REQUIRED: [term(app='db')]}}) for i in range(4)))
    assert set(zones.run().values()) <= {'b1', 'b2'}


def test_pod_affinity_without_a_matching_pod_is_unschedulable(zones, pod):
    failure = zones.failure(pod('p', affinity={'podAffinity': {REQUIRED: [term(app='db')]}}))
    assert "4 node(s) didn't match pod affinity rules." in failure.message


def test_the_first_pod_of_a_self_affine_group_may_go_anywhere(zones, pod):
    rule = {'podAffinity': {REQUIRED: [term(app='x')]}}
    zones.pods(*(pod(f'p{i}', labels={'app': 'x'}, affinity=rule) for i in range(4)))
    placed = zones.run()
    assert len(placed) == 4
    assert len({n[0] for n in placed.values()}) == 1


def test_affinity_looks_only_into_its_own_namespace_unless_told_otherwise(zones, pod):
    zones.core.namespace_changed(None, {'metadata': {'name': 'data', 'labels': {'team': 'd'}}})
    zones.pods(pod('db', namespace='data', labels={'app': 'db'}, nodeName='b1'))
    plain = term(app='db')
    assert 'affinity rules' in zones.failure(pod('p', affinity={'podAffinity': {REQUIRED: [plain]}})).message
    zones.pods(
        pod('q', affinity={'podAffinity': {REQUIRED: [{**plain, 'namespaces': ['data']}]}}),
        pod(
            'r', affinity={'podAffinity': {REQUIRED: [{**plain, 'namespaceSelector': {'matchLabels': {'team': 'd'}}}]}}
        ),
    )
    placed = zones.run()
    assert placed['q'][0] == placed['r'][0] == 'b'


def test_affinity_follows_the_labels_of_a_namespace(zones, pod):
    labelled = {'metadata': {'name': 'data', 'labels': {'team': 'd'}}}
    rule = {'podAffinity': {REQUIRED: [term(app='db') | {'namespaceSelector': {'matchLabels': {'team': 'd'}}}]}}
    zones.core.namespace_changed(None, labelled)
    zones.pods(pod('db', namespace='data', labels={'app': 'db'}, nodeName='b1'), pod('p', affinity=rule))
    assert zones.run()['p'][0] == 'b'
    zones.core.namespace_changed(labelled, {'metadata': {'name': 'data'}})
    assert 'affinity rules' in zones.failure(pod('q', affinity=rule)).message


def test_a_later_pod_of_a_self_affine_group_does_not_preempt_the_only_member_of_its_zone(bench, node, pod):
    bench.nodes(node('a1', cpu='1', labels={ZONE: 'a'}), node('b1', cpu='1', labels={ZONE: 'b'}))
    member = {'labels': {'app': 'x'}, 'cpu': '1'}
    bench.pods(pod('low', nodeName='a1', **member), pod('high', nodeName='b1', priority=9, **member))
    failure = bench.failure(pod('p', priority=5, affinity={'podAffinity': {REQUIRED: [term(app='x')]}}, **member))
    assert not failure.nominated


def test_anti_affinity_puts_one_pod_on_each_host(zones, pod):
    rule = {'podAntiAffinity': {REQUIRED: [term(HOST, app='x')]}}
    zones.pods(*(pod(f'p{i}', labels={'app': 'x'}, affinity=rule) for i in range(5)))
    placed = zones.run()
    assert sorted(placed.values()) == ['a1', 'a2', 'b1', 'b2']


def test_anti_affinity_of_a_placed_pod_keeps_others_away(zones, pod):
    rule = {'podAntiAffinity': {REQUIRED: [term(app='x')]}}
    zones.pods(pod('loner', affinity=rule, nodeName='a1'), pod('p', labels={'app': 'x'}))
    assert zones.run()['p'][0] == 'b'
    zones.pods(pod('loner2', affinity=rule, nodeName='b1'))
    failure = zones.failure(pod('q', labels={'app': 'x'}))
    assert "4 node(s) didn't satisfy existing pods anti-affinity rules." in failure.message


def test_a_pod_becomes_schedulable_when_the_pod_with_the_anti_affinity_is_deleted(zones, pod):
    rule = {'podAntiAffinity': {REQUIRED: [term(app='x')]}}
    loners = [pod('la', affinity=rule, nodeName='a1'), pod('lb', affinity=rule, nodeName='b1')]
    zones.pods(*loners)
    zones.failure(pod('q', labels={'app': 'x'}))
    zones.core.pod_changed(loners[0], None)
    zones.now += 11
    assert zones.run()['q'][0] == 'a'


def test_preferred_affinity_and_anti_affinity_decide_between_equal_nodes(zones, pod):
    zones.pods(pod('db', labels={'app': 'db'}, nodeName='b1'), pod('noise', labels={'app': 'noise'}, nodeName='b2'))
    like = {'podAffinity': {PREFERRED: [{'weight': 50, 'podAffinityTerm': term(HOST, app='db')}]}}
    dislike = {'podAntiAffinity': {PREFERRED: [{'weight': 50, 'podAffinityTerm': term(app='noise')}]}}
    zones.pods(pod('p', affinity=like))
    assert zones.run()['p'] == 'b1'
    zones.pods(pod('q', affinity=dislike))
    assert zones.run()['q'][0] == 'a'


@pytest.mark.parametrize('host', ['a1', 'b2'])
def test_the_preference_of_a_placed_pod_attracts_a_pod_without_rules(zones, pod, host):
    like = {'podAffinity': {PREFERRED: [{'weight': 50, 'podAffinityTerm': term(HOST, app='db')}]}}
    zones.pods(pod('web', affinity=like, nodeName=host), pod('db', labels={'app': 'db'}))
    assert zones.run()['db'] == host


def spread(skew=1, key=ZONE, when='DoNotSchedule', **more):
    return {
        'maxSkew': skew,
        'topologyKey': key,
        'whenUnsatisfiable': when,
        'labelSelector': {'matchLabels': {'app': 'x'}},
        **more,
    }


def test_hard_spread_keeps_the_zones_balanced(zones, pod):
    for i in range(6):
        zones.pods(pod(f'p{i}', labels={'app': 'x'}, topologySpreadConstraints=[spread()]))
        zones.run()
    nodes = zones.core.cache.nodes.values()
    assert sorted(sum(len(n.pods) for n in nodes if n.labels[ZONE] == z) for z in 'ab') == [3, 3]


def test_hard_spread_refuses_a_node_that_would_exceed_max_skew(zones, pod, node):
    zones.core.node_changed(None, node('b1', labels={ZONE: 'b'}, unschedulable=True))
    zones.core.node_changed(None, node('b2', labels={ZONE: 'b'}, unschedulable=True))
    zones.pods(pod('p0', labels={'app': 'x'}, topologySpreadConstraints=[spread()]))
    assert zones.run()['p0'][0] == 'a'
    message = zones.failure(pod('p1', labels={'app': 'x'}, topologySpreadConstraints=[spread()])).message
    assert "2 node(s) didn't match pod topology spread constraints, 2 node(s) were unschedulable." in message


def test_a_node_without_the_topology_label_is_rejected_for_a_spread_pod(zones, pod, node):
    zones.nodes(node('bare'))
    zones.pods(*(pod(f'p{i}', labels={'app': 'x'}, topologySpreadConstraints=[spread()]) for i in range(8)))
    assert 'bare' not in zones.run().values()


def test_a_terminating_pod_does_not_count_for_spread(zones, pod):
    leaving = pod('old', labels={'app': 'x'}, nodeName='a1')
    leaving['metadata']['deletionTimestamp'] = '2026-01-01T00:00:00Z'
    zones.pods(leaving, pod('new', labels={'app': 'x'}, nodeName='b1'))
    zones.pods(pod('p', labels={'app': 'x'}, topologySpreadConstraints=[spread()]))
    assert zones.run()['p'][0] == 'a'


def test_min_domains_counts_missing_zones_as_empty(zones, pod):
    zones.pods(pod('1', labels={'app': 'x'}, nodeName='a1'), pod('2', labels={'app': 'x'}, nodeName='b1'))
    rule = spread(minDomains=3)
    assert (
        'spread constraints' in zones.failure(pod('p', labels={'app': 'x'}, topologySpreadConstraints=[rule])).message
    )


def test_spread_counts_only_nodes_that_the_pod_may_use(zones, pod):
    zones.pods(pod('1', labels={'app': 'x'}, nodeName='a1'))
    wanted = pod('p', labels={'app': 'x'}, nodeSelector={ZONE: 'a'}, topologySpreadConstraints=[spread()])
    zones.pods(wanted)
    assert zones.run()['p'][0] == 'a'
    ignoring = pod(
        'q',
        labels={'app': 'x'},
        nodeSelector={ZONE: 'a'},
        topologySpreadConstraints=[spread(nodeAffinityPolicy='Ignore')],
    )
    assert 'spread constraints' in zones.failure(ignoring).message


def test_soft_spread_prefers_the_emptier_zone(zones, pod):
    zones.pods(pod('1', labels={'app': 'x'}, nodeName='a1'))
    zones.pods(pod('p', labels={'app': 'x'}, topologySpreadConstraints=[spread(when='ScheduleAnyway')]))
    assert zones.run()['p'][0] == 'b'


def test_pods_of_a_workload_spread_by_default(zones, pod):
    owner = {'metadata': {'namespace': 'default', 'name': 'web'}, 'spec': {'selector': {'matchLabels': {'app': 'x'}}}}
    zones.core.workload_changed('ReplicaSet', None, owner)
    zones.pods(*(pod(f'p{i}', labels={'app': 'x'}, owner=('ReplicaSet', 'web')) for i in range(4)))
    assert sorted(zones.run().values()) == ['a1', 'a2', 'b1', 'b2']


def test_match_label_keys_count_only_pods_of_the_same_revision(zones, pod):
    for i, n in enumerate(('a1', 'a2')):
        zones.pods(pod(f'old{i}', labels={'app': 'x', 'rev': '1'}, nodeName=n))
    rule = spread(matchLabelKeys=['rev'])
    zones.pods(
        pod('n1', labels={'app': 'x', 'rev': '2'}, nodeName='b1'),
        pod('p', labels={'app': 'x', 'rev': '2'}, topologySpreadConstraints=[rule]),
    )
    assert zones.run()['p'][0] == 'a'


def test_the_spread_counts_of_a_workload_are_dropped_with_its_last_pod(bench, node, pod):
    bench.nodes(node('n'))
    tallies = bench.core.cache.tallies
    question = Question((pod_selector({'matchLabels': {'app': 'a'}}, ('default',)),))
    first, last = (pod(name, labels={'app': 'a'}, nodeName='n') for name in 'pq')
    bench.pods(first, last)
    kept = tallies.matching(question)
    bench.core.pod_changed(first, None)
    assert (tallies.matching(question), kept.per_node) == (kept, {'n': 1})
    bench.core.pod_changed(last, None)
    assert tallies.matching(question) is not kept
    assert tallies.matching(question).per_node == {}


def test_a_deleted_workload_leaves_no_memory_behind_and_a_pods_selector_little(bench):
    def come_and_go(name: str) -> None:
        rs = {'metadata': {'name': name, 'namespace': 'default'}, 'spec': {'selector': {'matchLabels': {'app': name}}}}
        bench.core.workload_changed('ReplicaSet', None, rs)
        bench.core.workload_changed('ReplicaSet', rs, None)

    def bytes_kept_by(work) -> float:
        """A leak shows in both batches. What a shared table allocates once shows in one."""
        return min(bytes_kept_in(batch, work) for batch in ('first', 'second'))

    def bytes_kept_in(batch: str, work) -> float:
        with allocations() as allocated:
            for n in range(200):
                work(f'{batch}-{n}')
        return allocated.kept / 200

    assert bytes_kept_by(come_and_go) < 300
    assert bytes_kept_by(lambda name: parse_pod_terms({'podAffinity': {REQUIRED: [term(app=name)]}}, 'a', {})) < 2500
