"""Prints the differences, false greens first, and the table of results."""

from collections import Counter
from collections.abc import Mapping, Sequence

from tests.twin.pods.verdicts import Difference, Verdict

NAMED_MAX = 3
"""Most scenarios that are named for one difference."""
COLUMNS = (
    'pods',
    'scenarios that agree wholly',
    'observations that agree',
    'admitted differences',
    'other differences',
    'false greens among the others',
    'left out as unsteady',
)


def print_differences(differences: Sequence[Difference], *, with_known: bool) -> None:
    """Print equal differences once. Known ones are only counted, unless `with_known` is set."""
    groups: dict[tuple[str, str, str], list[Difference]] = {}
    for difference in sorted(differences, key=lambda difference: not difference.is_false_green):
        if with_known or not difference.known:
            groups.setdefault((difference.pods, difference.there, difference.here), []).append(difference)
    for group in groups.values():
        first = group[0]
        print(f'{"FALSE GREEN" if first.is_false_green else "difference"} ({first.pods}), {len(group)} x')
        for difference in group[:NAMED_MAX]:
            print(f'    in     {difference.scenario} [{difference.key}]')
        print(f'    there  {first.there!r}\n    here   {first.here!r}')
    counts = Counter(_cause(difference) for difference in differences if difference.known)
    for cause, count in counts.most_common():
        print(f'{count} x {cause}')


def _cause(difference: Difference) -> str:
    known = difference.known
    return f'admitted ({difference.pods}): {known.row}' if known.row else f'open ({difference.pods}): {known.open}'


def print_table(rows: Mapping[str, Sequence[Verdict]]) -> None:
    print(f'\n| {" | ".join(COLUMNS)} |\n{"|---" * len(COLUMNS)}|')
    for title, verdicts in rows.items():
        differences = [difference for verdict in verdicts for difference in verdict.differences]
        others = [difference for difference in differences if not (difference.known and difference.known.row)]
        compared = sum(verdict.compared for verdict in verdicts)
        agreeing = compared - len(differences)
        cells = (
            title,
            f'{sum(not verdict.differences for verdict in verdicts):,} of {len(verdicts):,}',
            f'{agreeing:,} of {compared:,} ({100 * agreeing / max(compared, 1):.2f} %)',
            len(differences) - len(others),
            len(others),
            sum(difference.is_false_green for difference in others),
            sum(verdict.unsteady for verdict in verdicts),
        )
        print(f'| {" | ".join(map(str, cells))} |')
