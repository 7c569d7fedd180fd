"""Each rule that masks a difference hides a harmless case, and does not hide a bug that looks much like it."""

from dataclasses import replace

import pytest

from kcore.meta.objects import Obj
from kubeling.finder import FaultKind
from kubeling.finder.judging.masks import Mask
from kubeling.finder.judging.records import Effect, Event, Key, Record
from kubeling.finder.judging.variations import Played, judge
from kubeling.finder.model import Course, Variation
from kubeling.finder.results import Severity
from tests.support.finder_records import EMPTY, effects, run, run_after_step, secret, site
from tests.support.paths import ROOT

Write = str | tuple[str, Obj]
WEB = Key('sites', 'default', 'web')
RED = run(site(color='red'))
BLUE = run(site(color='blue'))
STARTED = run(secret('first'))


def conditions(*texts: str) -> tuple[str, Obj]:
    return site(conditions=[dict(zip(('type', 'status'), text.split('='), strict=True)) for text in texts])


def by_the_cluster(record: Record) -> Record:
    return replace(record, events=tuple(replace(event, actor='cluster') for event in record.events))


PARTS = run('pods/a', 'persistentvolumeclaims/a')
OF_FAULTS: list[tuple[Mask, list[Record], Record, Record]] = [
    # The rule, the controls, a harmless run, and a run with a bug.
    (Mask.ASSIGNED, [run(site(url='127.1.0.1:80'))], run(site(url='127.1.0.2:80')), run(site(url='127.1.0.2:0'))),
    (Mask.ASSIGNED, [run(site())], run(site(generation=2)), run(site(keyGeneration='pending'))),
    (Mask.ORDER, [run(site(peers=['a', 'b']))], run(site(peers=['b', 'a'])), run(site(peers=['b', 'a', 'a']))),
    (Mask.RANDOM, [RED, BLUE], run(site(color='green')), run(site())),
    (
        Mask.EARLIER,
        [run(site(color='blue'), after=BLUE)],
        run(site(color='red'), after=RED),
        run(site(color='red'), after=BLUE),
    ),
    (Mask.ZERO, [run(site(failed=0, ready=1))], run(site(ready=1)), run(site(ready=0))),
    (
        Mask.RESTLESS,
        [replace(run(site(beat=1, size=1)), restless=((WEB, 'status.beat'),))],
        run(site(beat=2, size=1)),
        run(site(beat=2, size=2)),
    ),
    (
        Mask.START,
        [replace(run(after=STARTED), masked=frozenset({STARTED.events[0].key}))],
        run(secret('second'), after=STARTED),
        run('secrets/db-second', after=STARTED),
    ),
    (
        Mask.BUILT_IN,
        [run(after=PARTS)],
        by_the_cluster(run('-pods/a', 'pods/a', after=PARTS)),
        by_the_cluster(run('-persistentvolumeclaims/a', 'persistentvolumeclaims/a', after=PARTS)),
    ),
    (Mask.PASSING, [EMPTY], run('secrets/a', '-secrets/a'), run('jobs.batch/a', '-jobs.batch/a')),
    (Mask.PROSE, [run(site())], run(site(lastError='timeout')), run(site(error='timeout'))),
    (
        Mask.PROSE,
        [run(conditions('ReconcileError=False'))],
        run(site(conditions=[{'type': 'ReconcileError', 'status': 'False', 'reason': 'Recovered'}])),
        run(conditions('ReconcileError=True')),
    ),
    (
        Mask.ANNOTATION,
        [run('deployments/a')],
        run(('deployments/a', {'metadata': {'annotations': {'a': 'b'}}})),
        run(('deployments/a', {'spec': {'template': {'metadata': {'annotations': {'a': 'b'}}}}})),
    ),
    (Mask.HARMLESS_CONDITION, [run(site())], run(conditions('Degraded=False')), run(conditions('Degraded=True'))),
    (Mask.HARMLESS_CONDITION, [run(site())], run(conditions('Synced=True')), run(conditions('Synced=False'))),
    (
        Mask.PAST_ERROR,
        [run(conditions('Ready=True'))],
        run(conditions('Ready=True', 'Error=True', 'Ready=True')),
        run(conditions('Error=True', 'Ready=True', 'Error=True')),
    ),
]


@pytest.mark.parametrize(('mask', 'controls', 'harmless', 'buggy'), OF_FAULTS, ids=[c[0].label for c in OF_FAULTS])
def test_after_a_fault(mask: Mask, controls: list[Record], harmless: Record, buggy: Record) -> None:
    assert [text for text in effects(harmless, *controls) if not text.startswith('note')] == [], mask
    assert [text for text in effects(buggy, *controls) if not text.startswith('note')] != [], mask


@pytest.mark.parametrize(
    ('kind', 'is_collection', 'severity'),
    [
        (FaultKind.MISSED_STATE, True, 'note'),
        (FaultKind.MISSED_STATE, False, 'churn'),
        (FaultKind.CRASH, True, 'churn'),
    ],
)
def test_only_a_stale_view_excuses_restoring_a_child_and_only_after_the_garbage_collector(
    kind, is_collection, severity
):
    restored = run('services/a', '-services/a', 'services/a')
    created, deleted, again = restored.events
    faulted = replace(restored, events=(created, replace(deleted, is_collection=is_collection), again))
    assert effects(faulted, run('services/a'), kind=kind) == [f'{severity}: services/a is created 2 times instead of 1']


def size(value: int) -> tuple[str, Obj]:
    return 'deployments/web', {'spec': {'replicas': value}}


A = run(site(), size(1), 'services/web')
B = run(site(), size(2), 'services/web')
HEADLESS = run(site(), ('services/web', {'spec': {'clusterIP': 'None'}}))


def outcome(
    *writes: Write,
    back: tuple[Write, ...] = (),
    start: Record = A,
    fresh: Record = B,
    field: str = '',
    unready: str = '',
) -> str:
    """The outcome of a change from A to B, at which the operator makes `writes`, and `back` when it is undone."""
    there = run(*writes, after=start)
    records = [there, run(*back, after=there)] if back else [there]
    pods = {uid: replace(item, is_unready=True) for uid, item in there.after.items() if str(item.key) == unready}
    records[0] = replace(there, after=there.after | pods)
    variation = Variation('field', 'a change', Course(0, ()), field=field, is_guess=True)
    judgement = judge(variation, [start, start], [Played((fresh,))], Played(tuple(records)))
    return judgement.detail.partition(':')[0] if judgement.outcome == 'not compared' else judgement.outcome


def replacing(start: Record, successor: str) -> str:
    """The outcome if the operator keeps its Service, although a new sample gets only `successor`."""
    return outcome(successor, start=start, fresh=run(site(), successor))


def waking(fresh: Record) -> str:
    """The outcome if a sample without children gets two at a change."""
    start = run_after_step(site())
    there = run_after_step(site(), size(2), 'services/web', after=start)
    variation = Variation('field', 'a change', Course(0, ()))
    judgement = judge(variation, [start, start], [Played((fresh,))], Played((there,)))
    return judgement.detail.partition(':')[0] if judgement.outcome == 'not compared' else judgement.outcome


OF_CHANGES = [
    # The rule, a harmless change, and a change that shows a bug.
    (Mask.DECLINED, lambda: outcome(site(message='size is immutable')), lambda: outcome(site(message='all is well'))),
    (
        Mask.DECLINED,
        lambda: outcome(conditions('Degraded=True'), back=(site(),)),
        lambda: outcome(conditions('Degraded=True'), back=(size(1),)),
    ),
    (
        Mask.INVALID,
        lambda: outcome(size(2), back=(size(1),), fresh=run(site(), size(2))),
        lambda: outcome(size(2), back=(size(2),), fresh=run(site(), size(2))),
    ),
    (
        Mask.DEFAULTED,
        lambda: outcome(('sites/web', {'spec': {'most': 1}})),
        lambda: outcome(('sites/web', {'spec': {'debug': False}})),
    ),
    (
        Mask.PAUSED,
        lambda: outcome(field='spec.paused'),
        lambda: outcome(size(0), back=(site(),), field='spec.paused'),
    ),
    (Mask.DORMANT, lambda: waking(run_after_step(site())), lambda: waking(run_after_step(site(), size(2)))),
    (
        Mask.UNREADY,
        lambda: outcome('pods/a', unready='pods/a'),
        lambda: outcome('pods/a', size(2), back=('-pods/a',), unready='pods/a'),
    ),
    (
        Mask.HISTORY,
        lambda: outcome(size(2), 'controllerrevisions.apps/web-2'),
        lambda: outcome(size(2), 'cronjobs.batch/web'),
    ),
    (
        Mask.RETAINED,
        lambda: outcome(size(2), secret('old')),
        lambda: outcome(size(2), secret('old'), fresh=run(site(), size(2), 'services/web', secret('new'))),
    ),
    (
        Mask.REPLACED,
        lambda: replacing(HEADLESS, 'services/web-0'),
        lambda: replacing(run(site(), 'services/web'), 'services/web-0'),
    ),
    (Mask.REPLACED, lambda: replacing(HEADLESS, 'services/web-0'), lambda: replacing(HEADLESS, 'configmaps/web')),
]


@pytest.mark.parametrize(('mask', 'harmless', 'buggy'), OF_CHANGES, ids=[case[0].label for case in OF_CHANGES])
def test_after_a_change(mask: Mask, harmless, buggy) -> None:
    assert harmless() == ('passed' if mask is Mask.HISTORY else mask.label)
    assert buggy() == 'alarm'


@pytest.mark.parametrize('key', ['team', 'example.com/team'])
def test_an_annotation_of_a_child_is_compared_if_the_change_is_about_it(key: str) -> None:
    start, fresh = (run(site(), ('services/web', {'metadata': {'annotations': {key: team}}})) for team in 'ab')
    assert outcome(start=start, fresh=fresh, field=f'site.metadata.annotations.{key}') == 'alarm'
    assert outcome(start=start, fresh=fresh, field=f'site.spec.serviceAnnotations.{key}') == 'alarm'
    assert outcome(start=start, fresh=fresh, field='site.spec.size') == 'no effect'


@pytest.mark.parametrize(
    ('message', 'expected'),
    [
        ('name too long', 'declined'),
        ('Deployment not found', 'alarm'),
        (f'Error seen: Service "{"web":x<253}" is invalid', 'declined'),
        (f'Error seen: Service "{"web":x<253}" not found', 'alarm'),
    ],
    ids=['too long', 'not found', 'quoted and invalid', 'quoted and not found'],
)
def test_a_long_name_is_declined_only_by_a_complaint_about_it(message: str, expected: str) -> None:
    created = Event(0, 'scenario', '', key=WEB, change='create')
    record = replace(
        run(site(message=message)), events=(created,), flaws=(Effect(Severity.WRONG_STATE, 'refused', ''),)
    )
    assert judge(Variation('name', '', Course(0, ())), [A, A], [], Played((record,))).outcome == expected


@pytest.mark.parametrize(('creation', 'expected'), [(EMPTY, 'not tried'), (A, 'alarm')])
def test_a_finalizer_may_stay_in_a_namespace_that_the_operator_ignores(creation: Record, expected: str) -> None:
    deletion = replace(EMPTY, problems=(Effect(Severity.STUCK, 'held', '', WEB),))
    played = Played((deletion,), prelude=(creation,))
    assert judge(Variation('deletion', '', Course(0, ())), [A, A], [], played).outcome == expected


def test_every_rule_is_tested_and_is_in_the_manual() -> None:
    assert {case[0] for case in (*OF_FAULTS, *OF_CHANGES)} == set(Mask)
    page = (ROOT / 'docs/test/finding-bugs.md').read_text()
    assert [mask for mask in Mask if f'| `{mask.label}` | {mask.value} |' not in page] == []


@pytest.mark.parametrize(('old', 'new', 'expected'), [('6d4b8f7c9', '57fd96bcc', 'history'), ('8080', '8081', 'alarm')])
def test_a_config_map_may_stay_if_its_name_has_a_hash_but_not_a_port(old: str, new: str, expected: str) -> None:
    assert replacing(run(site(), f'configmaps/web-{old}'), f'configmaps/web-{new}') == expected
