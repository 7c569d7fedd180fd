"""`scripts/twin controllers`: compares our controllers with the real ones, or their recorded answers, on many cases."""

import argparse
import textwrap
from collections.abc import Sequence
from pathlib import Path

from tests.lab import guard
from tests.lab.upstream import SetupError
from tests.twin.arguments import as_pattern, as_seeds
from tests.twin.generated.answers import RECORDED, RECORDED_SEEDS, Answers
from tests.twin.generated.generator import case_of
from tests.twin.generated.planes import on_ours, on_real
from tests.twin.generated.steps import Case
from tests.twin.generated.verdict import Difference, judge
from tests.twin.generated.written import WRITTEN
from tests.twin.tally import print_agreement

REPEATS = 5
"""Further real runs of a case that differs. Upstream chooses at random among nodes, pods and claims."""


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser('scripts/twin controllers', description=__doc__)
    add = parser.add_argument
    add('only', nargs='?', type=as_pattern, default='', metavar='REGEX', help='play only cases whose name matches')
    add('--seeds', type=as_seeds, metavar='A-B', help='default: the recorded seeds and the written cases')
    add('--bin', type=Path, metavar='DIR', help="upstream's programs, which add the missing answers")
    add('--answers', type=Path, default=RECORDED, metavar='FILE', help='default: those in the repository')
    args = parser.parse_args(arguments)
    guard.begin('twin')
    cases = [*map(case_of, args.seeds)] if args.seeds else [*WRITTEN, *map(case_of, RECORDED_SEEDS)]
    cases = [case for case in cases if args.only.search(case.name)]
    if not cases:
        raise SetupError('no case matches')
    answers = Answers.open(args.answers, args.bin)

    def record(wanted: Sequence[Case]) -> None:
        if wanted and args.bin:
            for case, run in zip(wanted, on_real(wanted, args.bin), strict=True):
                answers.add(case, run)
            answers.save(args.answers)

    missing = [case for case in cases if not answers.runs(case)]
    if missing and not args.bin:
        raise SetupError(f'answers are missing, as for "{missing[0].name}"; pass --bin DIR')
    record(missing)
    ours = [*zip(cases, on_ours(cases, answers.release), strict=True)]

    def differences() -> list[Difference]:
        return [*filter(None, (judge(case, answers.runs(case), run) for case, run in ours))]

    record([one.case for one in differences() if not one.row and len(answers.runs(one.case)) == 1] * REPEATS)
    _report(len(cases), differences(), answers.version)
    return int(not all(one.row for one in differences()))


def _report(cases: int, differences: Sequence[Difference], version: str) -> None:
    for one in differences:
        if not one.row:
            print(f'{one.case.name} differs:\n{textwrap.indent(one.text, "    ")}')
        if one.losses:
            print(f'{one.case.name}: only our side has lost {" and ".join(one.losses)}')
    print_agreement(f'cases beside {version}', cases, [one.row for one in differences])
