"""`scripts/twin kctl`: gives the same command lines to kubectl and to `kctl`, on one server."""

from __future__ import annotations

import argparse
import tempfile
import textwrap
from pathlib import Path

from scripts.comparison.arguments import as_pattern, as_seeds
from scripts.comparison.kctl import applies, lines, require_kubectl
from scripts.comparison.kctl.differences import Difference
from scripts.comparison.kctl.stage import staged
from scripts.comparison.kctl.variations import varied
from scripts.comparison.tally import print_agreement
from scripts.lab import guard
from scripts.lab.upstream import SetupError
from tests.support.kctl.verbs.like_kubectl import rig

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
    unlisted = []
    for part in [args.part] if args.part else PARTS:
        with tempfile.TemporaryDirectory(prefix='kubeling-twin-') as folder:
            cases, differences = _compare(part, args, Path(folder))
        if not cases:
            raise SetupError(f'none of the {PARTS[part]} matches')
        texts = [one.text for one in differences if not one.row]
        for text in texts:
            print(textwrap.indent(text, '    ').lstrip())
        print_agreement(PARTS[part], cases, [one.row for one in differences])
        unlisted += texts
    return int(bool(unlisted))


def _compare(part: str, args: argparse.Namespace, folder: Path) -> tuple[int, list[Difference]]:
    """The number of cases of a part, and their differences."""
    if part == 'pairs':
        return len(args.seeds), applies.of_seeds(args.seeds, folder, args.shrink)
    with staged(folder) as stage:
        if part == 'lines':
            variations = [one for one in map(varied, args.seeds) if args.only.search(one.row.line)]
            return len(variations), lines.of_variations(stage, variations)
        rows = [row for row in rig.rows() if row.need == 'kubectl' and args.only.search(row.line)]
        stage.begin(rows)
        return len(rows), [one for row in rows if (one := lines.of_row(stage, row))]
