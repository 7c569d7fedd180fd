"""Measures the tables of docs/evidence/benchmarks.md, and writes them into it. The text around them stays.

The summary of docs/reference/performance.md and the README's table of watches are written from the same measurements.

A table stands between `<!-- bench NAME -->` and `<!-- end -->`. `bench/contents.py` defines it, and
`bench/results/NAME.jsonl` has its last measurement: a line about the run, then a line for each figure.
"""

import io
import json
import math
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import psutil
from rich.console import Console

from bench import display, ratios, shapes, tables
from bench.common import CannotRun, now
from bench.contents import SUMMARY, TABLES
from bench.figures import OUTPUT, Figures, Result
from bench.goals import Goal, goals_of
from bench.measurement import ROOT, Measurement, about_now
from bench.tables import Record

PAGE = ROOT / 'docs' / 'evidence' / 'benchmarks.md'
PAGES = (PAGE, ROOT / 'docs/reference/performance.md', ROOT / 'README.md')
RESULTS = ROOT / 'bench' / 'results'
PICTURES = {'control-plane': 'kubernetes.svg', 'watch': 'watch.svg'}
BLOCK = re.compile(r'(<!-- bench (?P<name>[\w-]+) -->\n).*?(<!-- end -->)', re.DOTALL)
RUNS = 3
BUSY_PERCENT = 10
"""A caption warns if other programs used more of the machine when the measurement began."""
Run = Callable[[Sequence[str]], list[Record]]


def stored(folder: Path = RESULTS) -> dict[str, Measurement]:
    return {name: Measurement.load(file) for name in TABLES if (file := folder / f'{name}.jsonl').exists()}


def run_benchmark(argv: Sequence[str]) -> list[Record]:
    """Run a benchmark in its own process, so that it inherits no heap from the one before. Raises CannotRun."""
    print(f'bench: python -m bench {shlex.join(argv)}', file=sys.stderr, flush=True)
    done = subprocess.run(
        [sys.executable, '-m', 'bench', *argv, '--save', os.devnull],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )
    if OUTPUT.as_json:
        print(done.stdout, end='', flush=True)
    if done.returncode:
        raise CannotRun(f'{argv[0]} ended with the status {done.returncode}')
    return [json.loads(line) for line in done.stdout.splitlines()]


def measure(name: str, runs: int = RUNS, more: Sequence[str] = (), run: Run = run_benchmark) -> Measurement:
    """Run the commands of a table, each with the arguments `more`. Raises CannotRun."""
    table = TABLES[name]
    busy = psutil.cpu_percent(0.5)
    began = now()
    metrics = {metric for view in table.views for metric in view.metrics}
    records = [r for command in table.commands for r in _repeated([*shlex.split(command), *more], runs, metrics, run)]
    return Measurement(about_now() | {'busy_percent': round(busy), 'minutes': math.ceil((now() - began) / 60)}, records)


def _repeated(argv: Sequence[str], runs: int, metrics: set[str], run: Run) -> list[Record]:
    """Repeats a benchmark that ignores --runs. Raises CannotRun."""
    if '--runs' in argv:
        runs = int(argv[argv.index('--runs') + 1])
    records: list[Record] = []
    while (done := min((r['runs'] for r in tables.medians(records)), default=0)) < runs:
        records += [r for r in run([*argv, '--runs', str(1 if done else runs)]) if r['metric'] in metrics]
        if min((r['runs'] for r in tables.medians(records)), default=0) <= done:
            raise CannotRun(f'a figure of {argv[0]} is missing')
    return [{key: value for key, value in r.items() if key != 'ratio'} for r in tables.medians(records)]


def written(text: str, results: Mapping[str, Measurement]) -> str:
    """The page with the tables of these results. A table without a result stays as it is."""

    def block(found: re.Match[str]) -> str:
        name = found['name']
        overview = {'summary': _summary, 'short-watch': _short_watch}.get(name)
        if not overview and name not in results:
            return found[0]
        return found[1] + (overview(results) if overview else _block(name, results[name])) + found[3]

    return BLOCK.sub(block, text)


def _goals(name: str) -> Sequence[Goal]:
    return goals_of(shlex.split(TABLES[name].commands[0]))


def _shown(name: str, measured: Measurement) -> list[Record]:
    return [r for r in measured.records if any(view.shows(r) for view in TABLES[name].views)]


def caption(name: str, measured: Measurement) -> str:
    about = measured.about
    shown = _shown(name, measured)
    runs = min(r['runs'] for r in shown)
    notes = [f'Kubeling {about["version"]}', about['date'], about['processor']]
    if runs != RUNS and all(r['runs'] == runs for r in shown):
        notes.append(f'{runs} runs' if runs > 1 else f'{runs} run')
    if about['busy_percent'] > BUSY_PERCENT:
        notes.append(f'beside other work that took {about["busy_percent"]} % of the cores')
    return ', '.join(filter(None, notes))


def _block(name: str, measured: Measurement) -> str:
    minutes = measured.about.get('minutes')
    took = f' ({minutes} min)' if minutes else ''
    method = f'`python -m bench page --case {name}`{took}: {caption(name, measured)}.'
    if name == ratios.NAME:
        return f'{_breadth(measured)}\n{method} '
    drawn = filter(None, (tables.table(view, measured.records) for view in TABLES[name].views))
    peers = ', '.join(dict.fromkeys(r['peer'] for r in _shown(name, measured) if 'peer' in r))
    legend = f'In brackets: {peers}. ' if peers else ''
    return '\n'.join([*drawn, f'{legend}{method} '])


def _breadth(measured: Measurement) -> str:
    """The means, and the rows that we lose."""
    found = ratios.worst_first(measured.records)
    both = (ratios.mean_lines(found), ratios.row_lines(ratios.lost(found)))
    return '\n'.join(tables.markdown(lines) for lines in both if lines[1:])


def _summary(results: Mapping[str, Measurement]) -> str:
    lines = [['figure', 'Kubeling', 'peer', 'ratio', 'version', 'processor']]
    for label, name, *figure in SUMMARY:
        about = results[name].about
        for r in results[name].records:
            if [r['bench'], r['case'], r['metric']] == figure:
                peer = ['', '']
                if r.get('peer_value'):
                    peer = [f'{tables.number(r["peer_value"])} ({r["peer"].partition(" on ")[0]})', tables.ratio(r)]
                lines.append([label, tables.number(r['value']), *peer, about['version'], about['processor']])
    systems = dict.fromkeys(results[name].about['system'] for _, name, *_ in SUMMARY)
    return f'{tables.markdown(lines)}\nThe machines had {"; or ".join(systems)}. '


def _short_watch(results: Mapping[str, Measurement]) -> str:
    """The stored figures of the cases of `watch --short`, as a terminal shows them."""
    measured = results['watch']
    cases = []
    for watchers in shapes.SHORT_WATCHERS:
        case = shapes.chosen(watchers, shapes.SHORT_WRITERS, shapes.VALUE_BYTES).name
        records = [r for r in measured.records if r['case'] == case]
        ours = Figures({r['metric']: [r['value']] for r in records})
        theirs = Figures({r['metric']: [r['peer_value']] for r in records})
        cases.append(Result('watch', case, ours, (records[0]['peer'], theirs)))
    output = io.StringIO()
    display.show(cases, Console(file=output, width=100, force_terminal=False))
    return f'```text\n{output.getvalue().strip()}\n```\n\nThese are recorded medians of {caption("watch", measured)}. '


def targets(results: Mapping[str, Measurement]) -> str:
    """Every figure that has a target, and whether it meets it."""
    lines = [['table', 'case', 'figure', 'Kubeling (peer)', 'target']]
    met: list[bool] = []
    for name, measured in results.items():
        for r in _shown(name, measured):
            verdicts = tables.verdicts(r, _goals(name))
            if verdicts:
                met += verdicts.values()
                case = r['case'] if r['bench'] == name else f'{r["bench"]}, {r["case"]}'
                lines.append([name, case, tables.heading(r['metric']), tables.cell(r), tables.targets(r, _goals(name))])
    return f'{tables.markdown(lines)}\nThe figures meet {sum(met)} of their {len(met)} targets.'


def write(pictures: Sequence[str] = ()) -> None:
    """Write the stored results into the pages, and draw the pictures of these tables."""
    results = stored()
    for page in PAGES:
        page.write_text(written(page.read_text(), results))
    for name in PICTURES.keys() & pictures:
        from bench import plot  # noqa: PLC0415 — needs matplotlib

        records = results[name].records
        if name == 'watch':
            picture = plot.of_runs({'': [r for r in records if r['case'].endswith('16 writers')]})
        else:
            picture = plot.of_advantages(records)
        plot.save(picture, PAGE.with_name(PICTURES[name]), caption(name, results[name]))
