"""`scripts/twin kctl`: gives the same command lines to kubectl and to `kctl`, on one server."""

import argparse
import tempfile
import textwrap
from collections.abc import Iterable
from pathlib import Path

from tests.lab import guard
from tests.lab.upstream import SetupError
from tests.support.kctl.verbs.like_kubectl import rig
from tests.twin.arguments import as_pattern, as_seeds
from tests.twin.kctl import applies, lines, require_kubectl
from tests.twin.kctl.differences import Difference
from tests.twin.kctl.stage import staged
from tests.twin.kctl.variations import varied
from tests.twin.tally import print_agreement

PARTS = {'table': 'rows of the table', 'lines': 'generated lines', 'pairs': 'pairs of manifests'}


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser('scripts/twin kctl', description=__doc__)
    add = parser.add_argument
    add('part', nargs='?', choices=PARTS, help='default: all three')
    add('--seeds', type=as_seeds, default='1000-1199', metavar='A-B', help='of lines and pairs (%(default)s)')
    add('--only', type=as_pattern, default='', metavar='REGEX', help='run only the rows and lines that match')
    add('--shrink', type=int, default=0, metavar='N', help='runs in which to make each differing pair smaller (0)')
    args = parser.parse_args(arguments)
    guard.begin('twin')
    require_kubectl()
    rows = []
    for part in [args.part] if args.part else PARTS:
        with tempfile.TemporaryDirectory(prefix='kubeling-twin-') as folder:
            rows += _compare(part, args, Path(folder))
    return int(not all(rows))


def _compare(part: str, args: argparse.Namespace, folder: Path) -> list[str]:
    """Run and report one part. Returns the manual's row of each difference."""
    if part == 'pairs':
        return _report(part, len(args.seeds), applies.of_seeds(args.seeds, folder, args.shrink))
    with staged(folder) as stage:
        if part == 'lines':
            variations = [one for one in map(varied, args.seeds) if args.only.search(one.row.line)]
            return _report(part, len(variations), lines.of_variations(stage, variations))
        rows = [row for row in rig.rows() if row.need == 'kubectl' and args.only.search(row.line)]
        stage.begin(rows)
        return _report(part, len(rows), filter(None, (lines.of_row(stage, row) for row in rows)))


def _report(part: str, cases: int, differences: Iterable[Difference]) -> list[str]:
    """Print each unlisted difference as soon as it is found, and then the figures."""
    if not cases:
        raise SetupError(f'none of the {PARTS[part]} matches')
    rows = []
    for one in differences:
        rows.append(one.row)
        if not one.row:
            print(textwrap.indent(one.text, '    ').lstrip(), flush=True)
    print_agreement(PARTS[part], cases, rows)
    return rows
