"""Count our equivalents of upstream's conformance tests, and write the counts into `docs/evidence/equivalents.md`.

An equivalent is a test of ours that carries `@pytest.mark.conformance('<name>')` and is not expected to fail; the
suite says whether that test is green. Marks are read from what pytest collects, so that a table may give each of its
rows one. Names come from `tests/golden/conformance/names.tsv` (area, class, group, title, and why not where the class
says too little), taken from docs/KubeConformance-1.37.md of cncf/k8s-conformance. `--check` fails when the document is
stale or a mark is unknown.

`--runtime oci` first runs the tests that start pods with real images from a registry on loopback. Their outcomes are
kept in `tests/golden/conformance/with_images.tsv`, from which the column "with images" is made.
"""

from __future__ import annotations

import argparse
import contextlib
import io
import os
import re
import sys
from collections import Counter
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

from scripts.lab import guard
from scripts.lab.systems import require_linux

ROOT = Path(__file__).resolve().parent.parent
NAMES = ROOT / 'tests' / 'golden' / 'conformance' / 'names.tsv'
REPORT = ROOT / 'docs' / 'evidence' / 'equivalents.md'
WITH_IMAGES = NAMES.with_name('with_images.tsv')
ROUTING = NAMES.with_name('routing.tsv')
"""The file of routing tests: suite, name, and why one does not pass. Our tests name them in `@pytest.mark.routing`."""
MAY_HAVE_MARKS = re.compile(r'conformance|mark\.routing')
WHY = {
    'API': 'no test of ours carries its name yet',
    'CTRL': 'needs controllers and scheduler; no test of ours carries its name yet',
    'PROC': 'needs running processes; no test of ours carries its name yet',
    'ISOL': 'needs mount, user or network isolation; no test of ours carries its name yet',
}


@dataclass(frozen=True)
class Name:
    area: str
    needs: str
    """The class of what the test needs: API, CTRL, PROC or ISOL."""
    group: str
    title: str
    why: str = ''
    """Why the test is not re-expressed here, if the reason is not that of its class."""

    @property
    def full(self) -> str:
        return f'{self.group} {self.title}'


def plain(name: str) -> str:
    """A name without its labels: `[sig-node]`, `[Serial]`, `[Conformance]`, …"""
    return ' '.join(re.sub(r'\[[^]]*\]', ' ', name).split())


def names() -> list[Name]:
    return [Name(*line.split('\t')) for line in NAMES.read_text().splitlines()]


@dataclass(frozen=True)
class Test:
    place: str
    """Our test, as `file::test`."""
    fails: str = ''
    """Why the test is expected to fail; empty if it is not."""
    root: bool = False
    """Whether the test is skipped unless it runs as root."""


class Row(NamedTuple):
    """A test of upstream, with our equivalent or the reason why there is none."""

    area: str
    test: str
    ours: str = ''
    with_images: str = ''
    """The outcome of our test with real images; empty if it starts no container."""
    why_not: str = ''


class _Marks:
    """A pytest plugin: the conformance marks of everything collected."""

    def __init__(self) -> None:
        self.found: dict[str, dict[str, Test]] = {'conformance': {}, 'routing': {}}

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        for item in session.items:
            xfail = item.get_closest_marker('xfail')
            fails = str(xfail.kwargs.get('reason') or 'expected to fail') if xfail else ''
            root = any('root' in mark.args for mark in item.iter_markers('needs'))
            test = Test(item.nodeid.partition('[')[0], fails, root)
            for kind, found in self.found.items():
                found.update({name: test for mark in item.iter_markers(kind) for name in mark.args})


class _Outcomes:
    """A pytest plugin: runs only tests on a cluster of real processes, and keeps the worst outcome of each."""

    def __init__(self) -> None:
        self.found: dict[str, str] = {}

    def pytest_collection_modifyitems(self, items: list[pytest.Function]) -> None:
        items[:] = [item for item in items if 'cluster' in item.fixturenames and item.get_closest_marker('conformance')]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        place = report.nodeid.partition('[')[0]
        if self.found.get(place) != 'fail' and (report.when == 'call' or not report.passed):
            self.found[place] = {'passed': 'pass', 'failed': 'fail', 'skipped': 'skipped'}[report.outcome]


def run_with_images() -> bool:
    """Run the tests that start pods with real images, and save their outcomes. Returns whether all passed."""
    os.environ['CONFORMANCE_RUNTIME'] = 'oci'
    outcomes = _Outcomes()
    code = pytest.main([f'--rootdir={ROOT}', str(ROOT / 'tests/processes/conformance')], [outcomes])
    WITH_IMAGES.write_text(''.join(f'{place}\t{outcome}\n' for place, outcome in sorted(outcomes.found.items())))
    return code == 0


@cache
def marked() -> dict[str, dict[str, Test]]:
    """Our test by mark and name. Raises RuntimeError when the tests cannot be collected."""
    marks = _Marks()
    output = io.StringIO()
    files = [str(p) for p in sorted((ROOT / 'tests').rglob('test_*.py')) if MAY_HAVE_MARKS.search(p.read_text())]
    options = ['--collect-only', '-q', '-p', 'no:cacheprovider', f'--rootdir={ROOT}']
    with contextlib.redirect_stdout(output):
        code = pytest.main([*options, *files], [marks])
    if code != 0:
        raise RuntimeError(f'tests cannot be collected:\n{output.getvalue()}')
    return marks.found


def matched() -> tuple[dict[Name, Test], list[str]]:
    """Return our test for each upstream name, and the marks that match no name.

    A mark may leave the group out where that is clear.
    """
    known = names()
    titles = Counter(plain(n.title) for n in known)
    keys = {plain(n.full): n for n in known}
    keys |= {plain(n.title): n for n in known if titles[plain(n.title)] == 1}
    found = {}
    stray = []
    for mark, test in marked()['conformance'].items():
        if plain(mark) in keys:
            found[keys[plain(mark)]] = test
        else:
            stray.append(f'{mark} ({test.place})')
    return found, stray + sorted(marked()['routing'].keys() - {name for _, name, *_ in _routing_names()})


def _routing_names() -> list[list[str]]:
    return [line.split('\t') for line in ROUTING.read_text().splitlines()]


def _rows(found: dict[Name, Test]) -> list[Row]:
    """A row for each conformance test of Kubernetes."""
    outcomes = dict(line.split('\t') for line in WITH_IMAGES.read_text().splitlines())
    rows = []
    for name in names():
        test = found.get(name)
        if test is None:
            rows.append(Row(name.area, name.full, why_not=name.why or WHY[name.needs]))
        elif test.fails:
            rows.append(Row(name.area, name.full, why_not=test.fails))
        else:
            ours = f'{test.place} as root' if test.root else test.place
            rows.append(Row(name.area, name.full, ours, with_images=outcomes.get(test.place, '')))
    return rows


def _routing_rows() -> list[Row]:
    """A row for each conformance test of Ingress and Gateway API."""
    ours = marked()['routing']
    return [
        Row(suite, name, ours[name].place) if name in ours else Row(suite, name, why_not=''.join(why) or WHY['API'])
        for suite, name, *why in _routing_names()
    ]


def _by_area(rows: list[Row]) -> dict[str, list[Row]]:
    areas: dict[str, list[Row]] = {}
    for row in rows:
        areas.setdefault(row.area, []).append(row)
    return areas


def _counts(area: str, rows: list[Row]) -> str:
    """The cells that both tables have."""
    return f'| {area} | {len(rows)} | {sum(bool(row.ours) for row in rows)} |'


def render(kubernetes: list[Row], routing: list[Row]) -> str:
    areas = _by_area(kubernetes) | {'all': kubernetes}
    lines = [
        "# Our equivalents of upstream's tests",
        '',
        "These tables count the tests of ours that were written after one of upstream's. They are shorter, and most",
        "use stand-ins or a pretended node, so they prove less than [upstream's own suites](suites.md).",
        '',
        '`python scripts/conformance.py` writes this page. With `--list` it prints each test and its equivalent.',
        '',
        '## Kubernetes',
        '',
        'The tests are those of 1.37. For some that it added, ours follow its published list and earlier versions',
        'of the test, not its sources. The last column is from `python scripts/conformance.py --runtime oci`,',
        'which runs the tests that start containers, with real images instead of stand-ins.',
        '',
        '| area | tests | have an equivalent | pass with images |',
        '|---|---|---|---|',
        *(f'{_counts(area, rows)} {sum(row.with_images == "pass" for row in rows)} |' for area, rows in areas.items()),
        '',
        '## Ingress and Gateway API',
        '',
        'These are the features of kubernetes-sigs/ingress-controller-conformance, and the Gateway and route tests',
        'of kubernetes-sigs/gateway-api (commit 4564255).',
        '',
        '| suite | tests | have an equivalent |',
        '|---|---|---|',
        *(_counts(suite, rows) for suite, rows in _by_area(routing).items()),
        '',
        '## Tests without an equivalent',
        '',
        *(f'- {row.test}: {row.why_not}.' for row in kubernetes + routing if row.why_not),
    ]
    return '\n'.join(lines) + '\n'


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument('--check', action='store_true', help='only compare the page')
    instead.add_argument('--list', action='store_true', help='only print each test and its equivalent, with tabs')
    parser.add_argument('--runtime', choices=['oci'])
    args = parser.parse_args()
    if args.runtime:
        require_linux('conformance --runtime', 'for real pods')
        guard.begin('conformance')
    failed = bool(args.runtime) and not run_with_images()
    found, stray = matched()
    for mark in stray:
        print(f'no conformance test has this name: {mark}', file=sys.stderr)
    kubernetes = _rows(found)
    routing = _routing_rows()
    if args.list:
        for cells in (Row._fields, *kubernetes, *routing):
            print(*cells, sep='\t')
        return int(failed or bool(stray))
    text = render(kubernetes, routing)
    if args.check:
        stale = not REPORT.exists() or REPORT.read_text() != text
        if stale:
            print(f'{REPORT} is stale: run python scripts/conformance.py', file=sys.stderr)
        return int(stale or bool(stray))
    REPORT.write_text(text)
    print(f'{sum(not t.fails for t in found.values())} of {len(names())} have an equivalent')
    return int(failed or bool(stray))


if __name__ == '__main__':
    sys.exit(main())
