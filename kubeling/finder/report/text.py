"""The report as plain text. The verdict comes last, where a terminal or a CI log ends."""

import textwrap
from collections.abc import Iterator, Sequence

from kcore.columns import aligned
from kubeling.finder.report.printable import printable
from kubeling.finder.report.summary import Report, fault_and_step
from kubeling.finder.results import Entry, Finding, Verdict

ITEMS_MAX = 4
"""The most items of a list that the text shows. The web page has all, and has whole lines."""
FIELDS_MAX = 12
WIDTH = 120
LOG_LINES_MAX = 12
LINE_CHARS_MAX = 300
_INDENT = ' ' * 15


def render(report: Report) -> str:
    return printable('\n\n'.join(filter(None, _paragraphs(report))))


def _paragraphs(report: Report) -> Iterator[str]:
    result = report.result
    for number, finding in enumerate(result.findings if report.is_replay else report.failing, 1):
        yield f'{number}. {evidence(report, finding)}'
    if not report.is_replay:
        yield '\n'.join(f'{report.heading(finding)} ({finding.id})' for finding in report.tolerated)
        yield from _tried(report)
    if any(trial.kind or trial.outcome != 'alarm' for trial in result.trials) and not report.is_replay:
        header, *rows = report.coverage()
        yield aligned([[name.upper() for name in header], *rows]).rstrip()
    for outcome, title in (('error', 'Runs that broke off'), ('unconfirmed', 'Alarms that a second run did not show')):
        lines = _first([f'{fault_and_step(trial)}: {trial.detail}' for trial in report.with_outcome(outcome)])
        if lines:
            yield '\n  '.join([f'{title}:', *lines])
    if report.blocked and not report.is_replay:
        steps = _first([trial.step for trial in report.blocked])  # the verdict's reason has their blockers
        yield '\n  '.join(['Variations whose comparison was blocked:', *steps])
    yield '\n'.join(report.remarks)
    reason = '' if result.interrupted and result.verdict == Verdict.INCOMPLETE else result.reason
    yield f'{report.headline} {report.effort}\n{reason}'.rstrip()


def _tried(report: Report) -> Iterator[str]:
    """A paragraph on the steps, and one on the fields."""
    steps = list(report.result.steps)
    for trial in report.result.variations:
        if not trial.field:
            reason = '' if trial.outcome in {'alarm', 'error'} or not trial.detail else f' ({trial.detail})'
            steps.append(_shortened(f'{trial.step}: {trial.outcome}{reason}'))
    if steps:
        yield '\n  '.join(['Steps:', *steps])
    lines = []
    for outcome, fields in report.fields().items():
        more = f' and {len(fields) - FIELDS_MAX} more' if len(fields) > FIELDS_MAX else ''
        line = f'  {outcome}:'.ljust(len(_INDENT)) + f' {", ".join(fields[:FIELDS_MAX])}{more}'
        lines += textwrap.wrap(
            line, WIDTH, subsequent_indent=f'{_INDENT} ', break_long_words=False, break_on_hyphens=False
        )
    if lines:
        yield '\n'.join(['Fields:', *lines])


def evidence(report: Report, finding: Finding) -> str:
    """One finding, with what is needed to understand and repeat it."""
    sections = {
        'Fault': [fault_and_step(trial) for trial in finding.trials[:1]],
        'Effects': _first(finding.effects),
        'Difference': [_shortened(finding.first_difference)],
        'Causes': [_shortened(_line(entry)) for entry in finding.causes],
        'Log': [f'| {_shortened(line)}' for line in finding.log[-LOG_LINES_MAX:]],
        'Also after': _first([fault_and_step(trial) for trial in finding.trials[1:]]),
        'Replay': [report.replay_command(finding)],
    }
    lines = [report.heading(finding)]
    for label, items in sections.items():
        body = textwrap.indent('\n'.join(items), _INDENT).removeprefix(_INDENT)
        if body:
            lines.append(f'   {label}:'.ljust(len(_INDENT)) + body)
    return '\n'.join(lines)


def _line(entry: Entry) -> str:
    detail = f' ({entry.detail})' if entry.detail else ''
    return f'{entry.time_s:.1f}s'.ljust(7) + f' {entry.actor:8} {entry.text}{detail}'


def _first(items: Sequence[str]) -> list[str]:
    shown = [_shortened(item) for item in items[:ITEMS_MAX]]
    if len(items) > ITEMS_MAX:
        shown.append(f'and {len(items) - ITEMS_MAX} more')
    return shown


def _shortened(line: str) -> str:
    return line if len(line) <= LINE_CHARS_MAX else f'{line[:LINE_CHARS_MAX]}…'
