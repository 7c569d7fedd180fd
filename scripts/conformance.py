"""Write `docs/evidence/equivalents.md`: which of our tests re-express upstream's conformance tests.

A name passes only where a test of ours carries `@pytest.mark.conformance('<name>')` and is not expected to fail; the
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

import pytest

from scripts.lab import guard
from scripts.lab.systems import require_linux

ROOT = Path(__file__).resolve().parent.parent
NAMES = ROOT / 'tests' / 'golden' / 'conformance' / 'names.tsv'
REPORT = ROOT / 'docs' / 'evidence' / 'equivalents.md'
WITH_IMAGES = NAMES.with_name('with_images.tsv')
ROUTING = NAMES.with_name('routing.tsv')
"""The file of routing tests: suite, name, and why one does not pass. Our tests name them in `@pytest.mark.routing`."""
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
    files = [str(p) for p in sorted((ROOT / 'tests').rglob('test_*.py')) if 'conformance' in p.read_text()]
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


def _routing() -> list[str]:
    ours = marked()['routing']
    known = _routing_names()
    lines = [
        '',
        '## Ingress and Gateway API',
        '',
        'The features of kubernetes-sigs/ingress-controller-conformance, and the Gateway and route tests',
        'of kubernetes-sigs/gateway-api (commit 4564255). As above, *pass* means that a test of ours re-expresses it;',
        "[suites.md](suites.md) has upstream's own suites. [ingress.md](../run/ingress.md) describes the features.",
    ]
    for suite in dict.fromkeys(row[0] for row in known):
        rows = {name: ''.join(why) for of, name, *why in known if of == suite}
        lines += ['', f'### {suite}: {len(rows.keys() & ours)} of {len(rows)}', '']
        lines += ['| test | state | where, or why not |', '|---|---|---|']
        for name, why in rows.items():
            state = f'pass | `{ours[name].place}`' if name in ours else f'not yet | {why or WHY["API"]}'
            lines.append(f'| {name} | {state} |')
    return lines


def _state(name: Name, test: Test | None) -> tuple[str, str]:
    """The state of an upstream test, and the test of ours that covers it or why none does."""
    if test is not None:
        return ('not yet', test.fails) if test.fails else ('pass', f'`{test.place}`{" as root" if test.root else ""}')
    return 'not yet', name.why or WHY[name.needs]


def render(found: dict[Name, Test]) -> str:
    known = names()
    states = {n: _state(n, found.get(n)) for n in known}
    outcomes = dict(line.split('\t') for line in WITH_IMAGES.read_text().splitlines())
    with_images = {n: outcomes.get(test.place, '–') for n, test in found.items()}
    areas = list(dict.fromkeys(n.area for n in known))
    lines = [
        "# Our equivalents of upstream's tests",
        '',
        'Generated by `python scripts/conformance.py`; never edited by hand.',
        '',
        '## Kubernetes',
        '',
        f'These are our own tests, written after the {len(known)} conformance tests of 1.37. They are shorter',
        "than upstream's, and most of them use stand-ins or a pretended node. They prove less.",
        'Some that 1.37 added follow its published list and earlier versions of the test, not its sources.',
        '',
        '*pass*: such a test exists; *as root*:',
        'it has containers run as other users and is skipped where the tests have no privilege.',
        '*With images*: the outcome of the last `python scripts/conformance.py --runtime oci`, in which pods run real',
        'images instead of stand-ins; a dash marks a test that starts no container there.',
        '',
        '| area | tests | pass | not yet | pass with images |',
        '|---|---|---|---|---|',
    ]
    for area in (*areas, 'sum'):
        of = Counter(states[n][0] for n in known if area in {n.area, 'sum'})
        real = sum(with_images.get(n) == 'pass' for n in known if area in {n.area, 'sum'})
        lines.append(f'| {area} | {of.total()} | {of["pass"]} | {of["not yet"]} | {real} |')
    for area in areas:
        lines += ['', f'### {area}', '', '| test | state | with images | where, or why not |', '|---|---|---|---|']
        for n in (n for n in known if n.area == area):
            state, why = states[n]
            lines.append(f'| {n.full.replace("|", "/")} | {state} | {with_images.get(n, "–")} | {why} |')
    return '\n'.join([*lines, *_routing()]) + '\n'


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--check', action='store_true')
    parser.add_argument('--runtime', choices=['oci'])
    args = parser.parse_args()
    if args.runtime:
        require_linux('conformance --runtime', 'for real pods')
        guard.begin('conformance')
    failed = bool(args.runtime) and not run_with_images()
    found, stray = matched()
    for mark in stray:
        print(f'no conformance test has this name: {mark}', file=sys.stderr)
    text = render(found)
    if args.check:
        stale = not REPORT.exists() or REPORT.read_text() != text
        if stale:
            print(f'{REPORT} is stale: run python scripts/conformance.py', file=sys.stderr)
        return int(stale or bool(stray))
    REPORT.write_text(text)
    print(f'{sum(not t.fails for t in found.values())} of {len(names())} pass')
    return int(failed or bool(stray))


if __name__ == '__main__':
    sys.exit(main())
