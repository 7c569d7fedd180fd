"""The report on the chains: the cases that only we allow, the other differences by their cause, and the shares."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence

from tests.twin.chains.verdicts import Verdict
from tests.twin.compare import Difference

VALUE_CHARACTERS = 260
SEEDS_SHOWN = 8


def report(verdicts: Sequence[Verdict], version: str, *, in_full: bool = False) -> Iterator[str]:
    """The report's lines. `in_full` shows each differing case with all its differences, and shortens nothing."""
    differing = sorted((one for one in verdicts if one.unlisted), key=lambda one: not one.only_we_allow)
    yield from _each_case(differing) if in_full else each_cause(differing)
    for row, count in Counter(row for one in verdicts for row in sorted(one.rows)).most_common():
        yield f'{count} x as listed: {row}'

    def share(count: int) -> str:
        return f'{count} ({count / len(verdicts):.2%})'

    yield f'{len(verdicts)} cases beside {version}, which allows {sum(one.there.allowed for one in verdicts)}'
    yield f'  the same decision:          {share(sum(one.there.allowed == one.here.allowed for one in verdicts))}'
    for part in dict.fromkeys(part for one in verdicts for part in one.there.seen):
        equal = sum(one.there.seen.get(part) == one.here.seen.get(part) for one in verdicts)
        yield f'  the same {part + ":":<18} {share(equal)}'
    yield f'  agree wholly:               {share(sum(one.agrees for one in verdicts))}'
    yield f'  agree, or differ as listed: {share(len(verdicts) - len(differing))}'
    lenient = sum(one.only_we_allow for one in verdicts)
    yield f'  only we allow:              {lenient}, of them unlisted: {sum(one.only_we_allow for one in differing)}'


def _each_case(differing: Sequence[Verdict]) -> Iterator[str]:
    for one in differing:
        yield f'seed {one.there.seed}{", ONLY WE ALLOW" if one.only_we_allow else ""}: {one.there.given}'
        for difference in one.unlisted:
            yield f'    real {difference.there}\n    ours {difference.here}'


def each_cause(differing: Sequence[Verdict]) -> Iterator[str]:
    """One example of each cause. A case with another decision has only one cause, since the rest follows from it."""
    causes: dict[str, list[tuple[Verdict, list[Difference]]]] = {}
    for one in differing:
        if one.there.allowed != one.here.allowed:
            texts = [found for found in one.unlisted if re.match(r'\S*(code|message|reason): ', found.there)]
            shown = (texts or one.unlisted)[:3]
            refusal = ' '.join(found.there if one.only_we_allow else found.here for found in shown)
            kind = 'ONLY WE ALLOW' if one.only_we_allow else 'only we refuse'
            general = re.sub(r'\\".*?\\"|\S*: |\d+', '', refusal)[:70]
            causes.setdefault(f'{kind}: {general}', []).append((one, shown))
            continue
        for cause, found in {_cause(found): found for found in one.unlisted}.items():
            causes.setdefault(cause, []).append((one, [found]))
    for cause, cases in sorted(causes.items(), key=lambda item: (not item[1][0][0].only_we_allow, -len(item[1]))):
        seeds = [*dict.fromkeys(str(one.there.seed) for one, _ in cases)]
        example, shown = cases[0]
        yield f'{len(cases)} x {cause} (seeds {" ".join(seeds[:SEEDS_SHOWN])})'
        yield f'    case {example.there.given.splitlines()[0][:VALUE_CHARACTERS]}'
        yield from map(_shortened, shown)


def _cause(difference: Difference) -> str:
    part = re.split(r'\W', difference.there, maxsplit=1)[0]
    return f'{part}: {difference.cause}'


def _shortened(difference: Difference) -> str:
    """Both sides of a difference, around the first character in which they differ."""
    pairs = enumerate(zip(difference.there, difference.here, strict=False))
    first = next((at for at, (there, here) in pairs if there != here), 0)
    start = max(first - VALUE_CHARACTERS // 2, 0)
    window = slice(start, start + VALUE_CHARACTERS)
    return f'    real {difference.there[window]}\n    ours {difference.here[window]}'
