"""The last lines of a comparison whose cases agree wholly, differ as listed, or differ."""

from collections import Counter
from collections.abc import Sequence


def print_agreement(what: str, cases: int, rows: Sequence[str]) -> None:
    """Print the figures. `rows` has an entry for each difference: its row in the manual, or the empty string."""
    listed = Counter(filter(None, rows))
    for row, number in listed.most_common():
        print(f'{number} x as listed: {row}')
    equal = cases - len(rows)
    admitted = equal + listed.total()
    print(
        f'Of {cases} {what}, {equal} agree wholly ({equal / cases:.1%}), '
        f'and {admitted} with those that differ as listed ({admitted / cases:.1%}).'
    )
