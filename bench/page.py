"""Measures and rewrites the tables of docs/performance.md. The text around them stays.

The page lists what to measure. A table stands between `<!-- bench ARGUMENTS | METRICS -->` and `<!-- end -->`, where
METRICS selects the columns and may be left out.
"""

from __future__ import annotations

import contextlib
import datetime
import json
import os
import platform
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

import psutil

from bench.tables import Record, medians, tables

ROOT = Path(__file__).parents[1]
PAGE = ROOT / 'docs' / 'performance.md'
BLOCK = re.compile(
    r'<!-- bench (?P<arguments>[^|\n]+?)(?: \| (?P<metrics>[^\n]+))? -->\n(?P<body>.*?)<!-- end -->', re.DOTALL
)
RUNS = 3


class NotMeasured(Exception):
    """The benchmark failed, or cannot run on this machine."""


def commands(page: Path = PAGE) -> list[str]:
    return [block['arguments'] for block in BLOCK.finditer(page.read_text())]


def run_benchmark(argv: Sequence[str]) -> list[Record]:
    """Run a benchmark in its own process, so that it inherits no heap from the one before. Raises NotMeasured."""
    done = subprocess.run(
        [sys.executable, '-m', 'bench', *argv], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False
    )
    print(done.stdout, end='', flush=True)
    if done.returncode or not done.stdout:
        raise NotMeasured(f'exit status {done.returncode}' if done.returncode else 'no figures')
    return [json.loads(line) for line in done.stdout.splitlines()]


def refresh(
    arguments: str, runs: int = RUNS, more: Sequence[str] = (), *, page: Path = PAGE,
    run: Callable[[Sequence[str]], list[Record]] = run_benchmark,
) -> None:  # fmt: skip
    """Measure one table. Repeats a benchmark that ignores --runs. Raises NotMeasured and keeps the old table."""
    metrics = (_block(page.read_text(), arguments)['metrics'] or '').split()
    argv, busy = [*shlex.split(arguments), *more], psutil.cpu_percent(0.5)
    records: list[Record] = []
    while (done := min((r['runs'] for r in medians(records)), default=0)) < runs:
        found = run([*argv, '--runs', str(1 if done else runs)])
        records += [r for r in found if not metrics or r['metric'] in metrics]
        if min((r['runs'] for r in medians(records)), default=0) <= done:
            raise NotMeasured('a figure of the table is missing')
    text = page.read_text()
    begin, end = _block(text, arguments).span('body')
    method = (
        f'`python -m bench {shlex.join(argv)}`, medians of {done} runs, {datetime.datetime.now(datetime.UTC):%F}.\n'
        f'{machine()}; other programs used {busy:.0f} % of it at the start.'
    )
    body = tables(medians(records), metrics, argv)
    page.write_text(f'{text[:begin]}{method}\n\n{body}\n{text[end:]}')


def _block(text: str, arguments: str) -> re.Match[str]:
    return next(block for block in BLOCK.finditer(text) if block['arguments'] == arguments)


def machine() -> str:
    processor = platform.machine()
    with contextlib.suppress(FileNotFoundError):
        if named := re.search(r'model name\s*: (.+)', Path('/proc/cpuinfo').read_text()):
            processor = named[1]
    system = '.'.join(platform.release().split('.')[:2])
    return f'{os.cpu_count()} cores of {processor}, {platform.system()} {system}, Python {platform.python_version()}'
