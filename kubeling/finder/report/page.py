"""The report as one web page, which has no script and loads nothing."""

import shlex
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from itertools import zip_longest
from xml.etree.ElementTree import Element, tostring

from kubeling.finder.judging.masks import Mask
from kubeling.finder.report.markup import add
from kubeling.finder.report.summary import Report, fault_and_step
from kubeling.finder.results import Entry, Finding, Trial

ENTRIES_MAX = 1_000
"""The most entries of one timeline on the page."""
_POLICY = {'http-equiv': 'Content-Security-Policy', 'content': "default-src 'none'; style-src 'unsafe-inline'"}
_STYLE = """
:root { color-scheme: light dark; --line: #8885; --dim: #555; --bad: #b3261e; --good: #176c31; }
@media (prefers-color-scheme: dark) { :root { --dim: #bbb; --bad: #ff9c94; --good: #7bd893; } }
body { font: 15px/1.45 system-ui, sans-serif; max-width: 78rem; margin: 2rem auto; padding: 0 1rem; }
body { overflow-wrap: anywhere; }
h1 { color: var(--bad); }
h1.passed { color: var(--good); }
section { border-top: 2px solid var(--line); margin-top: 2rem; }
h3 { font-size: 1em; margin: 1em 0 .2em; }
ul { margin: .2em 0; }
pre { background: #8881; padding: .5em; margin: .2em 0; white-space: pre-wrap; }
summary { cursor: pointer; font-weight: 600; margin: 1em 0 .2em; }
table { border-collapse: collapse; }
th, td { border: 1px solid var(--line); padding: .15em .6em; text-align: left; vertical-align: top; }
small { color: var(--dim); font: inherit; }
.timeline { width: 100%; table-layout: fixed; font: 13px/1.4 ui-monospace, monospace; }
.timeline th { position: sticky; top: 0; background: Canvas; }
.when { display: inline-block; min-width: 17ch; }
.detail { display: block; margin-left: min(17ch, 35%); }
.cluster { color: var(--dim); }
.scenario { background: #4285f422; font-weight: 600; }
.differs { background: #f9ab0033; }
.fault { background: #ea433533; font-weight: 600; }
"""


def render(report: Report) -> str:
    root = Element('html', lang='en')
    head = add(root, 'head')
    add(head, 'meta', charset='utf-8')
    add(head, 'meta', '', **_POLICY)
    add(head, 'meta', name='viewport', content='width=device-width, initial-scale=1')
    add(head, 'title', f'kctl test-operator: {report.headline}')
    add(head, 'style', _STYLE)
    main = add(add(root, 'body'), 'main')
    add(main, 'h1', report.headline, class_=report.exit_code.name.lower())
    if report.command:
        add(main, 'pre', shlex.join(report.command))
    for sentence in (report.effort, *report.remarks):
        add(main, 'p', sentence)
    if report.result.reason:
        add(main, 'pre', report.result.reason)
    index = add(main, 'ol')
    for finding in (*report.failing, *report.tolerated):
        add(add(index, 'li'), 'a', report.heading(finding), href=f'#{finding.id}')
        _add_finding(add(main, 'section', id=finding.id), report, finding)
    _add_coverage(add(main, 'section'), report)
    return f'<!doctype html>\n{tostring(root, encoding="unicode", method="html")}\n'


def _add_finding(section: Element, report: Report, finding: Finding) -> None:
    add(section, 'h2', report.heading(finding))
    faults = [fault_and_step(trial) for trial in finding.trials]
    _add_list(section, 'Accepted because', [report.accepted.get(report.accepted_as(finding), '')])
    _add_list(section, 'Fault', faults[:1])
    _add_list(section, 'Further effects', finding.effects)
    _add_list(section, 'First difference', [finding.first_difference])
    if finding.causes:
        add(section, 'h3', 'Causes')
        causes = add(section, 'table', class_='timeline')
        for entry in finding.causes:
            _add_entry(add(causes, 'tr'), entry)
    add(section, 'h3', 'Replay')
    add(section, 'pre', report.replay_command(finding))
    _add_timelines(section, finding)
    for title, lines in (("The operator's log", finding.log), ('Other faults with this effect', faults[1:])):
        if lines:
            add(_add_fold(section, title), 'pre', '\n'.join(lines))


def _add_timelines(section: Element, finding: Finding) -> None:
    fold = _add_fold(section, 'Timelines (≠ marks a write that the other run lacks)')
    fold.set('open', '')
    table = _add_table(
        fold, [['Undisturbed' if finding.undisturbed else 'Undisturbed: nothing recorded', 'With the finding']]
    )
    table.set('class', 'timeline')
    for pair in _side_by_side(finding.undisturbed[:ENTRIES_MAX], finding.faulted[:ENTRIES_MAX]):
        row = add(table, 'tr')
        for entry in pair:
            _add_entry(row, entry)
    if max(len(finding.undisturbed), len(finding.faulted)) > ENTRIES_MAX:
        add(fold, 'p', f'Only the first {ENTRIES_MAX} entries are shown.')


def _side_by_side(left: Sequence[Entry], right: Sequence[Entry]) -> Iterator[tuple[Entry | None, Entry | None]]:
    """Pair the entries of two timelines, so that equal writes share a row."""
    matcher = SequenceMatcher(None, list(map(_likeness, left)), list(map(_likeness, right)))
    for _, left_start, left_end, right_start, right_end in matcher.get_opcodes():
        yield from zip_longest(left[left_start:left_end], right[right_start:right_end])


def _likeness(entry: Entry) -> tuple[str, str, bool]:
    return entry.actor, entry.text, entry.differs


def _add_entry(row: Element, entry: Entry | None) -> None:
    cell = add(row, 'td')
    if entry is None:
        return
    cell.set('class', f'{entry.actor} differs' if entry.differs else entry.actor)
    add(cell, 'small', f'{entry.time_s:.1f}s {entry.actor} ', class_='when')
    add(cell, 'span', f'≠ {entry.text}' if entry.differs else entry.text)
    if entry.detail:
        add(cell, 'small', entry.detail, class_='detail')


def _add_coverage(section: Element, report: Report) -> None:
    add(section, 'h2', 'What was tested')
    _add_list(section, 'Steps', report.result.steps)
    if report.result.variations:
        add(section, 'h3', 'Variations')
        _add_trials(section, report.result.variations)
    add(section, 'h3', 'Faults')
    _add_table(section, report.coverage())
    _add_trials(section, report.result.trials)
    rules = [[mask.label, mask.value] for mask in Mask]
    _add_table(_add_fold(section, 'The rules by which a difference is no finding'), [['rule', 'reason'], *rules])


def _add_trials(section: Element, trials: Sequence[Trial]) -> None:
    for outcome in sorted({trial.outcome for trial in trials}):
        chosen = [trial for trial in trials if trial.outcome == outcome]
        rows = [[t.step, t.fault, f'{t.finding} {t.blocker or t.detail}'.strip()] for t in chosen]
        _add_table(_add_fold(section, f'{outcome.capitalize()}: {len(rows)}'), [['step', 'fault', 'result'], *rows])


def _add_list(parent: Element, title: str, items: Sequence[str]) -> None:
    if any(items):
        add(parent, 'h3', title)
        bullets = add(parent, 'ul')
        for item in items:
            add(bullets, 'li', item)


def _add_table(parent: Element, rows: Sequence[Sequence[str]]) -> Element:
    """Append a table whose first row is its header."""
    table = add(parent, 'table')
    for number, cells in enumerate(rows):
        row = add(table, 'tr')
        for cell in cells:
            add(row, 'td' if number else 'th', cell)
    return table


def _add_fold(parent: Element, title: str) -> Element:
    fold = add(parent, 'details')
    add(fold, 'summary', title)
    return fold
