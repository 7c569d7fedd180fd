"""The lines that a run prints: its survivors, the tests that it could not use, and a count for each part."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence

from scripts.mutation_run.mutants import Site
from scripts.mutation_run.record import Mutant, Record

LONGEST_CHANGE = 200


def report(record: Record, mutants: Sequence[Mutant], sites: Mapping[int, Site]) -> Iterator[str]:
    reaching = record.reaching_tests()
    verdicts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for mutant in mutants:
        tests = {outcome.test for outcome in reaching[mutant.number]}
        if mutant.caught_by:
            verdicts[mutant.part]['caught'] += 1
        elif not tests and mutant.number in record.imported:
            verdicts[mutant.part]['imported'] += 1
        else:
            verdicts[mutant.part]['survived'] += 1
            site = sites[mutant.number]
            place = f'{mutant.path}:{site.lines.start}'
            yield f'{place}: {_shortened(site.change)} (mutant {mutant.number}; {_evidence(tests, mutant.passed)})'
    yield from _unused_tests(record)
    for part, counts in verdicts.items():
        imported = counts.pop('imported', 0)
        more = f'; {imported} more run only at import, where none can be tried' if imported else ''
        yield f'{part}: {counts["caught"]} of {counts.total()} caught{more}'


def _unused_tests(record: Record) -> Iterator[str]:
    outcomes = [outcome for baseline in record.baselines.values() for outcome in baseline.outcomes]
    for outcome in outcomes:
        if outcome.status in ('failed', 'hung'):
            yield f'left out, because it {outcome.status} without a mutant: {outcome.test}'
    skipped = sum(outcome.status == 'skipped' for outcome in outcomes)
    if skipped:
        yield f'skipped tests: {skipped}. They have unmet needs; the sandbox sees no program below /tmp.'


def _shortened(change: str) -> str:
    """The words of a change. They stand at both ends, so a long expression loses its middle."""
    half = LONGEST_CHANGE // 2
    return change if len(change) <= LONGEST_CHANGE else f'{change[:half]} … {change[-half:]}'


def _evidence(reaching: set[str], passed: set[str]) -> str:
    if not reaching:
        return 'no test reaches it'
    return f'passed {len(reaching & passed)} of the {len(reaching)} tests that reach it'
