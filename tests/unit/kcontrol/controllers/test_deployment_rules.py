"""Kubernetes' rules for the sizes, revisions and history of a Deployment's ReplicaSets.

Source: pkg/controller/deployment/rolling.go, recreate.go, sync.go, util/deployment_util.go.

The sets are listed from the oldest on. The one named `new` has the Deployment's template.
"""

from kcontrol.controllers.deployment.history import DESIRED, HASH_LABEL, MAX, REVISION, REVISION_HISTORY
from kcontrol.controllers.deployment.plan import DeploymentView, next_status, plan
from kcore.features.gates import gates_of
from kcore.meta.objects import name_of
from tests.support.kcontrol.fixtures import NOW
from tests.support.kcontrol.pod_states import before
from tests.support.rules import rules

RECREATE = {'strategy': {'type': 'Recreate'}}
DELETED = {'deletionTimestamp': before(1)}


def template(name):
    return {'metadata': {'labels': {'app': 'web'}}, 'spec': {'containers': [{'image': name}]}}


def deployment(replicas=10, surge=3, unavailable=2, *, meta=None, status=None, **spec):
    strategy = {'type': 'RollingUpdate', 'rollingUpdate': {'maxSurge': surge, 'maxUnavailable': unavailable}}
    base = {'selector': {'matchLabels': {'app': 'web'}}, 'template': template('new'), 'strategy': strategy}
    return {
        'metadata': {'name': 'web', 'namespace': 'default', 'uid': 'd', **(meta or {})},
        'spec': {**base, 'replicas': replicas, **spec},
        'status': status or {},
    }


def rs(name, size=0, available=None, *, sized_for=(), revision=None, meta=None, status=None, **spec):
    """A ReplicaSet. sized_for: the Deployment's size and its most pods when the set was last scaled."""
    notes = {key: str(value) for key, value in zip((DESIRED, MAX), sized_for, strict=False)}
    notes |= {REVISION: str(revision)} if revision else {}
    figures = {'replicas': size, 'availableReplicas': size if available is None else available, 'observedGeneration': 1}
    return {
        'metadata': {'name': name, 'generation': 1, 'annotations': notes, **(meta or {})},
        'spec': {'replicas': size, 'template': template(name.partition('-')[0]), **spec},
        'status': figures | (status or {}),
    }


def view(made, sets, *, pods_left=False, release=''):
    aged = [
        each | {'metadata': each['metadata'] | {'creationTimestamp': before(99 - n)}} for n, each in enumerate(sets)
    ]
    return DeploymentView(made, tuple(aged[::-1]), pods_left, gates_of(release))


def sizes(made, sets, **more):
    """The sizes that a pass changes, by the names of the sets. That of a set which it creates has the key `created`."""
    decided = plan(view(made, sets, **more))
    created = {'created': decided.create['spec']['replicas']} if decided.create else {}
    return created | {name_of(each.rs): each.replicas for each in decided.scale if each.moves}


@rules('made sets expected', {
    'the first set gets the full size': (deployment(), [], {'created': 10}),
    'a later one gets the surge': (deployment(), [rs('a', 10)], {'created': 3}),
    'a percentage of surge is rounded up': (deployment(surge='11%'), [rs('a', 10)], {'created': 2}),
    'without room it begins empty': (deployment(), [rs('a', 15)], {'created': 0}),
    'the new set grows before old ones shrink': (deployment(), [rs('a', 8), rs('new', 3)], {'new': 5}),
    'it grows no further than the Deployment': (deployment(), [rs('a', 1), rs('new', 9)], {'new': 10}),
    'it shrinks to the Deployment': (deployment(), [rs('a', 5), rs('new', 12)], {'new': 10}),
    'at that size the old ones go': (deployment(), [rs('a', 3), rs('new', 10)], {'a': 0}),
    'it does not shrink to make room': (deployment(), [rs('a', 12), rs('new', 3, 0)], {'a': 8}),
    'old pods go as far as maxUnavailable allows': (deployment(), [rs('a', 10), rs('new', 3, 1)], {'a': 7}),
    'a percentage of that is rounded down': (deployment(10, 0, '29%'), [rs('a', 10), rs('new')], {'a': 8}),
    'if both limits are zero, one pod goes': (deployment(10, 0, '1%'), [rs('a', 10), rs('new')], {'a': 9}),
    'unavailable new pods stall the rollout': (deployment(), [rs('a', 8), rs('new', 5, 0)], {}),
    'then even unavailable old pods stay': (deployment(), [rs('a', 7, 2), rs('new', 6, 0)], {}),
    'the oldest set shrinks first':
        (deployment(), [rs('b', 2), rs('a', 4), rs('c', 4), rs('new', 3, 1)], {'b': 0, 'a': 3}),
    'unavailable old pods go before others':
        (deployment(), [rs('a', 5), rs('b', 5, 3), rs('new', 3, 1)], {'a': 4, 'b': 3}),
    'they go within the limit too': (deployment(), [rs('a', 5, 0), rs('b', 5, 0), rs('new', 3, 0)], {'a': 3}),
    'a Deployment of size zero empties its old sets': (deployment(0), [rs('a', 2), rs('new')], {'a': 0}),
    'of two sets with the template the older is the new one':
        (deployment(), [rs('new-b', 10), rs('new-a', 3)], {'new-a': 0}),
    'a Deployment that is being deleted moves nothing': (deployment(meta=DELETED), [rs('a', 10)], {}),
    'nor does one that selects everything': (deployment(selector={}), [rs('a', 10)], {}),
})  # fmt: skip
def test_a_rolling_update_stays_within_max_surge_and_max_unavailable(made, sets, expected):
    assert sizes(made, sets) == expected


@rules('sets pods_left expected', {
    'all old sets are emptied first': ([rs('a', 4), rs('b', 6), rs('c')], True, {'a': 0, 'b': 0}),
    'also if they have no pod yet': ([rs('a', 10)], False, {'a': 0}),
    'the new set is not created while an old pod runs': ([rs('a')], True, {}),
    'then it gets the full size': ([rs('a')], False, {'created': 10}),
    'a set that is used again waits for the old sets': ([rs('new'), rs('a', 10)], False, {'a': 0}),
    'and for their pods': ([rs('new'), rs('a')], True, {}),
    'then it gets the full size too': ([rs('new'), rs('a')], False, {'new': 10}),
    'a change of size comes before the rollout': ([rs('a', 4, sized_for=(4, 4))], True, {'a': 10}),
    'unlike on Kubernetes, not if two sets have pods':
        ([rs('a', 2, sized_for=(4, 5)), rs('new', 3, sized_for=(4, 5))], True, {'a': 0}),
    'an empty set is not one of these': ([rs('a', 4, sized_for=(4, 4)), rs('new')], True, {'a': 10}),
})  # fmt: skip
def test_recreate_never_runs_old_and_new_pods_together(sets, pods_left, expected):
    assert sizes(deployment(**RECREATE), sets, pods_left=pods_left) == expected


TEN = {'sized_for': (10, 13)}


@rules('made sets expected', {
    'a pause creates no set': (deployment(paused=True), [], {}),
    'a pause stops the rollout': (deployment(paused=True), [rs('a', 10, **TEN), rs('new', 3, **TEN)], {}),
    'the only set with pods follows the size':
        (deployment(4, paused=True), [rs('a', 10), rs('b'), rs('new')], {'a': 4}),
    'if all are empty, the new one does': (deployment(4, paused=True), [rs('new'), rs('a')], {'new': 4}),
    'or else the youngest': (deployment(4, paused=True), [rs('b'), rs('a')], {'a': 4}),
    'a change of size comes before a rollout': (deployment(4), [rs('a', 10, **TEN)], {'a': 4}),
    'an unchanged size does not': (deployment(), [rs('a', 10, **TEN)], {'created': 3}),
    'nor does the note of an empty set': (deployment(), [rs('a', sized_for=(4, 7))], {'created': 10}),
    'several sets grow in proportion':
        (deployment(23), [rs('a', 8, **TEN), rs('new', 5, **TEN)], {'a': 16, 'new': 10}),
    'old sets too': (deployment(23), [rs('a', 8, **TEN), rs('b', 5, **TEN)], {'a': 16, 'b': 10}),
    'they shrink in proportion': (deployment(5), [rs('a', 8, **TEN), rs('new', 5, **TEN)], {'a': 5, 'new': 3}),
    'a size of zero leaves no surge': (deployment(0), [rs('a', 8, **TEN), rs('new', 5, **TEN)], {'a': 0, 'new': 0}),
    'it needs no notes': (deployment(0, 0, paused=True), [rs('a', 8), rs('new', 5)], {'a': 0, 'new': 0}),
    'the largest set gets what rounding leaves':
        (deployment(11), [rs('a', 4, **TEN), rs('b', 5, **TEN), rs('new', 4, **TEN)], {'b': 6}),
    'of equal sets the youngest grows':
        (deployment(8), [rs('a', 5, sized_for=(7, 10)), rs('new', 5, sized_for=(7, 10))], {'new': 6}),
    'of equal sets the oldest shrinks':
        (deployment(6), [rs('a', 5, sized_for=(7, 10)), rs('new', 5, sized_for=(7, 10))], {'a': 4}),
    'if the total fits, no set moves': (deployment(5), [rs('a', 5, **TEN), rs('new', 3, **TEN)], {}),
    'a full and available new set empties the others':
        (deployment(paused=True), [rs('a', 3, **TEN), rs('b'), rs('new', 10, **TEN)], {'a': 0}),
    'not while a pod of it is unavailable': (deployment(paused=True), [rs('a', 3, **TEN), rs('new', 10, 9, **TEN)], {}),
    'not if it has another size': (deployment(paused=True), [rs('a', 2, **TEN), rs('new', 11, 10, **TEN)], {}),
    'not if it was scaled for another size': (deployment(5), [rs('a', 3, **TEN), rs('new', 5, **TEN)], {}),
    'Recreate spreads no size': (deployment(23, paused=True, **RECREATE), [rs('a', 8, **TEN), rs('new', 5, **TEN)], {}),
})  # fmt: skip
def test_a_change_of_size_is_spread_over_the_sets_even_in_a_pause(made, sets, expected):
    assert sizes(made, sets) == expected


@rules('made sets noted', {
    'a set that moves': (deployment(), [rs('a', 8, **TEN), rs('new', 3, **TEN)], {'new': (10, 13)}),
    'no other set of a rollout':
        (deployment(), [rs('a', 5), rs('b', 5), rs('new', 3, 0)], {'a': (10, 13)}),
    'no empty set': (deployment(paused=True), [rs('a', 3), rs('b'), rs('new', 10, **TEN)], {'a': (10, 13)}),
    'all sets that share a new size':
        (deployment(5), [rs('a', 5, **TEN), rs('new', 3, **TEN)], {'a': (5, 8), 'new': (5, 8)}),
    'none that has the note': (deployment(paused=True), [rs('a', 10, **TEN), rs('new', 3, **TEN)], {}),
    'Recreate has no surge': (deployment(**RECREATE), [rs('a', 3), rs('b')], {'a': (10, 10)}),
    'Recreate leaves a full set alone': (deployment(**RECREATE), [rs('new', 10)], {}),
})  # fmt: skip
def test_a_set_notes_the_size_of_the_deployment_for_which_it_was_scaled(made, sets, noted):
    scales = plan(view(made, sets)).scale
    assert {name_of(s.rs): (int(s.annotations[DESIRED]), int(s.annotations[MAX])) for s in scales} == noted


def at_revision(number, **notes):
    return {'annotations': {REVISION: str(number), **notes}}


@rules('made sets revision patch', {
    'a new set has the next revision': (deployment(meta=at_revision(4)), [rs('a', revision=4)], '5', None),
    'which the Deployment may have already': (deployment(meta=at_revision(5)), [rs('a', revision=4)], None, None),
    'a settled Deployment writes nothing':
        (deployment(meta=at_revision(2), minReadySeconds=5), [rs('new', 10, revision=2, minReadySeconds=5)],
         None, None),
    'the Deployment takes the revision of its new set': (deployment(), [rs('new', 10, revision=2)], '2', None),
    'a set that is used again gets the next revision':
        (deployment(meta=at_revision(2)), [rs('new', revision=1), rs('a', 10, revision=2)], '3',
         {'metadata': at_revision(3, **{REVISION_HISTORY: '1'})}),
    'annotations are copied to the new set, also in a pause':
        (deployment(meta=at_revision(2, why='x'), paused=True), [rs('new', 10, revision=2)], None,
         {'metadata': {'annotations': {'why': 'x'}}}),
    'so is minReadySeconds':
        (deployment(meta=at_revision(2)), [rs('new', 10, revision=2, minReadySeconds=5)], None,
         {'spec': {'minReadySeconds': 0}}),
})  # fmt: skip
def test_the_deployment_and_its_new_set_have_the_highest_revision(made, sets, revision, patch):
    decided = plan(view(made, sets))
    assert (decided.revision, decided.update_new) == (revision, patch)


def test_a_new_set_selects_the_pods_of_its_own_template():
    expressions = [{'key': 'app', 'operator': 'Exists'}]
    made = deployment(selector={'matchLabels': {'app': 'web'}, 'matchExpressions': expressions}, minReadySeconds=5)
    created = plan(view(made, [])).create
    labels = {'app': 'web', HASH_LABEL: name_of(created).removeprefix('web-')}
    assert created['metadata']['labels'] == labels
    assert created['metadata']['annotations'] == {REVISION: '1', DESIRED: '10', MAX: '13'}
    assert created['spec'] == {
        'replicas': 10,
        'minReadySeconds': 5,
        'selector': {'matchLabels': labels, 'matchExpressions': expressions},
        'template': template('new') | {'metadata': {'labels': labels}},
    }


def test_a_collision_gives_the_new_set_another_name():
    first, second = (plan(view(deployment(status={'collisionCount': count}), [])).create for count in (0, 1))
    assert name_of(first) != name_of(second)


@rules('release length', {'to the longest valid name': ('1.34', 253), 'not in 1.33': ('1.33', 261)})
def test_a_long_name_is_cut_for_the_new_set(release, length):
    assert len(name_of(plan(view(deployment(meta={'name': 'x' * 250}), [], release=release)).create)) == length


def progressing(reason):
    return {'status': {'conditions': [{'type': 'Progressing', 'reason': reason}]}, 'progressDeadlineSeconds': 600}


@rules('made reason', {
    'a pause is reported': (deployment(paused=True, **progressing('ReplicaSetUpdated')), 'DeploymentPaused'),
    'also as the first condition': (deployment(paused=True, progressDeadlineSeconds=600), 'DeploymentPaused'),
    'it is reported once': (deployment(paused=True, **progressing('DeploymentPaused')), None),
    'it does not hide a missed deadline': (deployment(paused=True, **progressing('ProgressDeadlineExceeded')), None),
    'its end is reported': (deployment(**progressing('DeploymentPaused')), 'DeploymentResumed'),
    'a set that exists already is found': (deployment(progressDeadlineSeconds=600), 'FoundNewReplicaSet'),
    'it is found once': (deployment(**progressing('ReplicaSetUpdated')), None),
    'without a deadline nothing is reported': (deployment(paused=True), None),
})  # fmt: skip
def test_the_progressing_condition_tells_of_a_pause(made, reason):
    seen = view(made, [rs('new', 10)])
    note = plan(seen).note
    assert (note and note[1]) == reason
    if reason and made['spec'].get('paused'):
        conditions = next_status(seen, NOW, note)['conditions']
        assert [(c['status'], c['reason']) for c in conditions if c['type'] == 'Progressing'] == [('Unknown', reason)]


FULL = rs('new', 10, revision=9)
HISTORY = [rs('b', revision=2), rs('a', revision=1), rs('c', revision=3)]


@rules('spec sets deleted', {
    'the lowest revisions beyond the limit go': ({'revisionHistoryLimit': 1}, [*HISTORY, FULL], 'a b'),
    'of equal revisions the older': ({'revisionHistoryLimit': 1}, [rs('b'), rs('a'), FULL], 'b'),
    'none within the limit': ({'revisionHistoryLimit': 4}, [*HISTORY, FULL], ''),
    'none without a limit': ({}, [*HISTORY, FULL], ''),
    'none during a rollout': ({'revisionHistoryLimit': 0}, [*HISTORY, rs('new', 10, 9)], ''),
    'none during a change of size': ({'revisionHistoryLimit': 0}, [*HISTORY, rs('new', 4, sized_for=(4, 7))], ''),
    'none before the new set exists': ({'revisionHistoryLimit': 0, 'replicas': 0, **RECREATE}, HISTORY, ''),
    'a pause does not hold it up': ({'revisionHistoryLimit': 2, 'paused': True}, [*HISTORY, rs('new', 10, 9)], 'a'),
    'a set that is being deleted takes no place':
        ({'revisionHistoryLimit': 1}, [rs('a'), rs('b', meta=DELETED), FULL], ''),
    'a set stays if it wants pods, has pods, or has not seen its spec':
        ({'revisionHistoryLimit': 0, 'paused': True},
         [rs('a', 1, status={'replicas': 0}), rs('b', status={'replicas': 1}), rs('c', meta={'generation': 2}),
          rs('d')], 'd'),
})  # fmt: skip
def test_empty_old_sets_are_kept_up_to_the_history_limit(spec, sets, deleted):
    decided = plan(view(deployment(**spec), sets, pods_left=True))
    assert ' '.join(map(name_of, decided.delete)) == deleted


@rules('counts release total', {
    'those of all sets': ((1, 2), '1.35', 3),
    'unknown while a set does not say': ((1, None), '1.35', None),
    'not before 1.35': ((1, 2), '1.34', None),
})  # fmt: skip
def test_the_status_counts_terminating_pods(counts, release, total):
    sets = [rs(name, status={'terminatingReplicas': count}) for name, count in zip(('a', 'new'), counts, strict=True)]
    status = next_status(view(deployment(status={'terminatingReplicas': 9}), sets, release=release), NOW, None)
    assert status.get('terminatingReplicas', 'absent') == (total or 'absent')
