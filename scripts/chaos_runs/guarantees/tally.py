"""What the checkers have had to check, and what they have found."""

CHECKED = (
    'writes checked',
    'watch events checked',
    'deletions checked',
    'writes of managers checked',
    'managers deposed while frozen',
    'successions of an ordinal checked',
    'forced deletions',
    'containers with Never checked',
    'volumes checked',
    'claims created again',
)
VIOLATIONS = (
    'lost',
    'served wrong',
    'stale reads',
    'watch missed',
    'watch invented',
    'watch out of order',
    'deletion ignored',
    'deposed manager wrote',
    'ordinal ran twice',
    'ran again',
    'volume lost',
)


class Tally:
    """The figures of a whole run. All are reported, so that a checker with nothing to check shows as a 0."""

    def __init__(self) -> None:
        self.checked = dict.fromkeys(CHECKED, 0)
        self.violations = dict.fromkeys(VIOLATIONS, 0)
        self.problems: list[str] = []

    def found(self, violation: str, detail: str, count: int = 1) -> None:
        """Note so many violations of one kind, which may be none."""
        if count:
            self.violations[violation] += count
            self.problems.append(f'{violation}: {detail}')
