"""The forms of a search's report."""

import io
import re
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kclient.blocking.errors import CommandError
from kctl.main import main
from kubeling.finder.options import FaultKind
from kubeling.finder.report import accepted, junit, outputs, page, text
from kubeling.finder.report.progress import Display
from kubeling.finder.report.summary import Report
from kubeling.finder.results import Entry, Finding, Progress, Result, Severity, Trial, Verdict

ALARM = Trial(FaultKind.CRASH, 'create site/web', 'a crash after create secrets/a', 'alarm', 'b-missing')
UNREACHED = Trial(FaultKind.PAST, 'delete site/web', 'a restart into the past', 'not reached')
BROKEN = replace(UNREACHED, outcome='error', detail='the worker was killed')
BLOCKED = Trial(
    None, 'set spec.size to 2', 'no fault', 'not compared', field='spec.size', blocker='pods/a has no node.'
)
FIRST, SECOND, THIRD = (Entry(0, 'operator', f'create secrets/{name}', differs=name == 'b') for name in 'abc')
FINDING = Finding(
    id='b-missing',
    severity=Severity.STUCK,
    title='secrets/b is missing',
    effects=(),
    trials=(ALARM,),
    first_difference='The operator did not create secrets/b.',
    causes=(FIRST,),
    log=('started', 'a exists'),
    undisturbed=(FIRST, SECOND, THIRD),
    faulted=(FIRST, THIRD),
)
RESULT = Result(verdict=Verdict.FINDINGS, findings=(FINDING,), trials=(ALARM, UNREACHED), runs=6, elapsed_s=4)


def parsed(report: Report) -> ElementTree.Element:
    return ElementTree.fromstring(junit.render(report).encode())[0]


@pytest.mark.parametrize(
    ('changes', 'is_accepted', 'code', 'headline'),
    [
        ({}, False, 2, 'Failed: 1 finding.'),
        ({}, True, 0, 'Passed, apart from'),
        ({'findings': (replace(FINDING, severity=Severity.NOTE),)}, False, 0, 'Passed, apart from'),
        ({'verdict': Verdict.PASSED, 'findings': ()}, False, 0, 'Passed: no finding.'),
        ({'verdict': Verdict.LACKS_RIGHT}, False, 2, 'Failed: 1 finding, and the operator lacks a right.'),
        ({'verdict': Verdict.STUCK_ON_APPLICATION}, True, 3, 'Not tested: the operator is stuck on its application.'),
        ({'trials': (ALARM, BROKEN)}, True, 3, 'Not tested: the search is incomplete.'),
        ({'findings': (), 'trials': (replace(ALARM, outcome='unconfirmed'),)}, False, 0, 'from 1 unconfirmed alarm.'),
        ({'findings': (), 'variations': (replace(ALARM, outcome='not compared'),)}, False, 0, '1 uncompared variation'),
        ({'variations': (BLOCKED,)}, True, 3, 'Not tested: the search is incomplete.'),
        ({'interrupted': True}, True, 130, 'Not tested: the search was interrupted.'),
    ],
)
def test_all_forms_agree_on_whether_the_operator_has_passed(changes, is_accepted, code, headline):
    report = Report(replace(RESULT, **changes), accepted={FINDING.id: ''} if is_accepted else {})
    assert report.exit_code == code
    assert headline in text.render(report).splitlines()[-1]
    assert headline in page.render(report)
    counts = parsed(report).attrib
    assert (counts['failures'] == counts['errors'] == '0') == (code == 0), counts


def test_all_forms_name_what_blocked_a_variation():
    report = Report(Result(verdict=Verdict.INCOMPLETE, reason=BLOCKED.blocker, variations=(BLOCKED,)))
    assert re.search(r'blocked:\n  set spec.size to 2\n\nNot tested.*\npods/a has no node', text.render(report))
    assert '<td>set spec.size to 2</td><td>no fault</td><td>pods/a has no node.</td>' in page.render(report)
    assert parsed(report).findtext('testcase[@classname="faults.none"]/error') == 'pods/a has no node.'


def test_the_text_has_the_evidence_and_counts_what_was_not_reached():
    shown = text.render(Report(RESULT, ['my manager'], {'mended': ''}, Path('out')))
    assert shown.splitlines()[:7] == [
        '1. [stuck] secrets/b is missing',
        '   Fault:      a crash after create secrets/a, in the step "create site/web"',
        '   Difference: The operator did not create secrets/b.',
        '   Causes:     0.0s    operator create secrets/a',
        '   Log:        | started',
        '               | a exists',
        "   Replay:     kctl test-operator --replay b-missing --dir out -- 'my manager'",
    ]
    assert re.search(r'crash +0 +1 +0\npast +0 +0 +1\n', shown), shown
    assert 'These accepted findings did not show: mended.' in shown
    assert 'Faults not reached: 1 of 2.' in shown


def test_the_text_of_an_operator_stays_text():
    odd = '"><script>\x1b[31m\x1b[2J\0\udcff'
    entry = Entry(0, 'operator', odd, odd)
    finding = replace(FINDING, id=odd, title=odd, log=(odd,), effects=(odd,), faulted=(entry,))
    report = Report(replace(RESULT, findings=(finding,), reason=odd, steps=(odd,)), [odd])
    spelled = r'"><script>\x1b[2J\x00\udcff'
    assert f'| {spelled}' in text.render(report)
    assert f'| {spelled}' in parsed(report).findtext('testcase/failure')
    assert b'<script>' not in page.render(report).encode()


def test_equal_writes_share_a_row_of_the_timelines():
    table = page.render(Report(RESULT)).partition('Undisturbed')[2].partition('</table>')[0]
    assert [re.findall(r'secrets/(\w)', row) for row in table.split('<tr>')[1:]] == [['a', 'a'], ['b'], ['c', 'c']]


def test_a_log_gets_each_finding_once_and_few_lines_of_progress():
    log = io.StringIO()
    display = Display(log)
    for done in range(20):
        display(Progress('faults', done, 20, (FINDING,) if done > 3 else (), done))
    assert log.getvalue().splitlines() == [
        'Faults: 0 of 20, 0 findings, 0s',
        'Found: [stuck] secrets/b is missing',
        'Faults: 15 of 20, 1 finding, 15s',
    ]


def test_the_progress_shows_a_warning_at_once_and_only_once():
    log = io.StringIO()
    display = Display(log)
    for done in range(2):
        display(Progress('faults', done, 20, (), done, warnings=('No sample was accepted.',)))
    assert log.getvalue().splitlines() == ['Warning: No sample was accepted.', 'Faults: 0 of 20, 0 findings, 0s']


def test_the_progress_counts_no_note_as_a_finding():
    log = io.StringIO()
    Display(log)(Progress('faults', 1, 20, (replace(FINDING, severity=Severity.NOTE),), 1))
    assert log.getvalue().splitlines()[-1] == 'Faults: 1 of 20, 0 findings, 1s'


def test_a_terminal_gets_one_line_that_fits_and_is_erased_at_the_end(monkeypatch):
    monkeypatch.setenv('COLUMNS', '50')
    monkeypatch.setenv('TERM', 'xterm')
    terminal = io.StringIO()
    terminal.isatty = lambda: True
    display = Display(terminal)
    display(Progress('undisturbed runs', 0, 3, (), 1, step='create site/web'))
    display.close()
    assert terminal.getvalue().split('\r\x1b[K') == ['', 'Undisturbed runs: 0 of 3, 0 findings, 1s (create ', '']


def test_the_file_of_accepted_findings_has_one_id_on_a_line(tmp_path):
    path = tmp_path / 'accepted'
    path.write_text('# known\n\na  # harmless\r\nb\n')
    assert accepted.read(path) == {'a': 'harmless', 'b': ''}
    path.write_text('a\nb is harmless\n')
    with pytest.raises(CommandError, match='line 2: expected the id'):
        accepted.read(path)


def test_a_report_replaces_only_an_earlier_report(tmp_path):
    path = tmp_path / 'new' / 'junit.xml'
    outputs.write(path, '<testsuites/>')
    outputs.check(path)
    assert path.read_text() == '<testsuites/>'
    with pytest.raises(CommandError, match='no writable directory'):
        outputs.check(path / 'below')
    path.write_text('kind: Deployment')
    with pytest.raises(CommandError, match='is no report'):
        outputs.check(path)


@pytest.mark.parametrize(
    ('words', 'message'),
    [
        ('--fast', 'unknown flag: --fast'),
        ('-f config', 'manifests and a command are needed'),
        ('-f config --faults crash,fire -- manager', 'unknown fault "fire"; the kinds are crash, '),
        ('-f config --budget 0 -- manager', '--budget must be positive'),
        ('--replay a --seed 0', '--replay takes no --seed'),
    ],
)
def test_a_wrong_command_line_is_refused(words, message, capsys):
    assert main(['test-operator', *words.split()]) == 1
    assert message in capsys.readouterr().err


def test_a_fault_that_leads_only_to_a_note_is_not_counted_as_an_alarm():
    note = replace(FINDING, id='note-trace', severity=Severity.NOTE)
    result = replace(RESULT, findings=(FINDING, note), trials=(ALARM, replace(ALARM, finding=note.id)))
    assert Report(result).coverage() == [
        ['fault', 'passed', 'alarm', 'not reached', 'note'],
        ['crash', '0', '1', '0', '1'],
    ]


def test_a_finding_is_accepted_by_the_id_that_it_has_for_any_sample():
    report = Report(replace(RESULT, findings=(replace(FINDING, aliases=('other',)),)), accepted={'other': ''})
    assert (report.exit_code, report.remarks) == (0, [])


def test_the_verdict_says_which_fields_and_steps_were_tried():
    size = Trial(None, 'set spec.size to 2', 'no fault', 'passed', field='site.spec.size')
    untried = replace(size, outcome='not tried')
    pod = Trial(None, 'delete a pod', 'no fault', 'not tried', detail='it has none')
    variations = (untried, size, replace(untried, field='site.spec.tls'), pod)
    shown = text.render(Report(Result(verdict=Verdict.PASSED, variations=variations)))
    assert 'delete a pod: not tried (it has none)' in shown
    assert re.search(r'passed: +site.spec.size\n +not tried: +site.spec.tls\n', shown), shown
    assert shown.endswith('Fields tried: 1; not tried: 1. No fault was tried.')


def test_junit_groups_the_trials_by_their_kind_of_fault() -> None:
    trials = (replace(UNREACHED, kind=FaultKind.CRASH), replace(UNREACHED, kind=None))
    suite = parsed(Report(replace(RESULT, findings=(), trials=trials)))
    assert [case.get('classname') for case in suite.iter('testcase')] == ['search', 'faults.crash', 'faults.none']
