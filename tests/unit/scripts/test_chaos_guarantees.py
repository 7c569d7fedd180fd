"""Each checker of `scripts/chaos --cluster` finds a planted violation, and accepts what its guarantee allows."""

from datetime import UTC, datetime

import orjson
import pytest

from kcore.meta.times import format_micro
from kubeling.chaos.churn import Change, Churn, Watch
from kubeling.chaos.report import MEANINGS
from scripts.chaos_runs.guarantees import managers, operations
from scripts.chaos_runs.guarantees.journal import MEMBER, Journal
from scripts.chaos_runs.guarantees.managers import Freeze
from scripts.chaos_runs.guarantees.operations import Listed
from scripts.chaos_runs.guarantees.tally import VIOLATIONS, Tally
from scripts.chaos_runs.guarantees.volumes import judge_volume

CREATED, KEPT, DELETED = TRUTH = [Change(2, 'a'), Change(3, 'b'), Change(4, 'a', deleted=True)]


def found(tally: Tally) -> list[str]:
    return [violation for violation, count in tally.violations.items() if count]


def test_the_report_can_explain_each_violation():
    assert set(VIOLATIONS) <= MEANINGS.keys()


@pytest.mark.parametrize(
    ('told', 'second_list', 'wrong'),
    [
        ({}, {'b': 3}, []),
        ({}, {}, ['lost', 'served wrong']),
        ({}, {'a': 2, 'b': 3}, ['lost', 'served wrong']),
        ({'written': {Change(1, 'b')}}, {'b': 3}, ['lost']),
        ({'stale_reads': 1}, {'b': 3}, ['stale reads']),
        ({'watches': [Watch(1, 4, [CREATED, DELETED])]}, {'b': 3}, ['watch missed']),
        ({'watches': [Watch(2, 4, TRUTH)]}, {'b': 3}, ['watch invented']),
        ({'watches': [Watch(1, 4, [CREATED, KEPT, KEPT, DELETED])]}, {'b': 3}, ['watch out of order']),
    ],
)
def test_what_a_client_was_told_must_hold_at_every_api_server(told, second_list, wrong):
    churn = Churn(None, 'any', lambda _: None, 0)
    vars(churn).update({'written': {KEPT}, 'deleted': {'a'}, 'watches': [Watch(1, 4, TRUTH)], **told})
    lists = {'api-1': Listed(4, {'b': 3}), 'api-2': Listed(4, second_list)}
    truth = [*TRUTH, Change(5, 'a write that came late')]
    tally = Tally()
    operations.judge_lists(truth, lists, tally)
    operations.judge_churn(churn, truth, lists, tally)
    assert found(tally) == wrong


@pytest.mark.parametrize(
    ('left', 'wrong'),
    [({}, []), ({'metadata': {'deletionTimestamp': 'now'}}, []), ({'metadata': {'uid': '1'}}, ['deletion ignored'])],
)
def test_an_acknowledged_deletion_must_remove_or_mark_its_object(left, wrong):
    tally = Tally()
    operations.judge_deletion({'metadata': {'name': 'a', 'uid': '1'}}, left, tally)
    assert found(tally) == wrong


def stamp(seconds: float) -> str:
    return format_micro(datetime.fromtimestamp(seconds, UTC))


@pytest.mark.parametrize(
    ('manager', 'caused_at', 'arrived_at', 'freezes', 'is_wrong'),
    [
        pytest.param('one', 90, 95, [], False, id='in its term'),
        pytest.param('one', 90, 150, [], False, id='sent in time, and arrived late'),
        pytest.param('one', 80, 150, [Freeze('one', 85, 140)], False, id='perhaps sent before its freeze'),
        pytest.param('one', 110, 210, [], False, id='in its next term'),
        pytest.param('one', 110, 150, [], True, id='after its term'),
        pytest.param('one', 90, 150, [Freeze('one', 85, 140)], True, id='decided after its freeze'),
        pytest.param('two', 90, 95, [], True, id='before its term'),
    ],
)
def test_a_manager_must_have_led_between_the_cause_and_the_arrival_of_a_write(
    tmp_path, *, manager, caused_at, arrived_at, freezes, is_wrong
):
    leases = [
        {'metadata': {'name': 'kube-controller-manager'}, 'spec': {'holderIdentity': holder, 'acquireTime': stamp(at)}}
        for holder, at in [('one', 0), ('two', 100), ('two', 100), ('', 100), ('one', 200)]
    ]
    event = {
        'verb': 'create',
        'user': {'username': 'system:kube-controller-manager'},
        'userAgent': f'kubeling-controller-manager/{manager}',
        'objectRef': {'resource': 'replicasets', 'name': f'work-{caused_at}000-abc'},
        'requestReceivedTimestamp': stamp(arrived_at),
    }
    (tmp_path / 'audit.log-2').write_bytes(b'{"torn\n' + orjson.dumps(event) + b'\n')
    tally = Tally()
    managers.judge_writes(managers.AuditLogs(tmp_path).new_writes(), managers.terms_in(leases), freezes, tally)
    assert tally.checked['writes of managers checked'] == 1
    assert tally.violations['deposed manager wrote'] == is_wrong


def judged(tmp_path, container: str, lines: str) -> list[str]:
    """The violations in a journal. Each word of `lines` is a line: the ordinal, the pod and the run."""
    tally = Tally()
    journal = Journal(tmp_path / 'witness', tally)
    with (tmp_path / 'witness' / 'journal').open('ab', buffering=0) as file:
        for ordinal, pod, run in lines.split():
            for piece in (f'{container} db-{ordinal} {pod * 36}', f' {run * 36}\n'):
                file.write(piece.encode())
                journal.read()
    return found(tally)


@pytest.mark.parametrize(
    ('lines', 'wrong'),
    [
        pytest.param('0a1 1b2 0a1 0c3 1b2 0c3', [], id='a successor'),
        pytest.param('0a1 0a2 0a2', [], id='a restart'),
        pytest.param('0a1 0b2 0a1', ['ordinal ran twice'], id='two pods at once'),
        pytest.param('0a1 0b2 0a3', ['ordinal ran twice'], id='a deleted pod is restarted'),
        pytest.param('0a1 0a2 0a1', ['ordinal ran twice'], id='two runs of one pod at once'),
    ],
)
def test_no_container_of_an_ordinal_may_run_after_its_successor_has_begun(tmp_path, lines, wrong):
    assert judged(tmp_path, MEMBER, lines) == wrong


@pytest.mark.parametrize(('lines', 'wrong'), [('0a1 0b2', []), ('0a1 0a2', ['ran again'])])
def test_a_container_that_never_restarts_may_begin_only_once(tmp_path, lines, wrong):
    assert judged(tmp_path, 'main', lines) == wrong


def test_a_volume_that_is_still_wanted_must_keep_its_file(tmp_path):
    tally = Tally()
    (tmp_path / 'witness').touch()
    judge_volume('kept', tmp_path / 'witness', tally)
    judge_volume('emptied', tmp_path / 'gone' / 'witness', tally)
    assert tally.problems == ['volume lost: emptied has lost its file']
