"""Judges histories step by step, and reports their differences and their shares."""

from collections import Counter
from collections.abc import Iterator, Sequence

from tests.twin.chains.outcomes import Outcome
from tests.twin.chains.report import each_cause
from tests.twin.chains.verdicts import Listed, Verdict, judge

_UPSTREAMS_WARNING = 'unknown field'
"""A warning that Kubernetes gives too. It does not tell the user that Kubernetes would refuse the request."""


def judge_history(there: Sequence[Outcome], here: Sequence[Outcome], listed: Sequence[Listed]) -> list[Verdict]:
    """The verdicts of a history's steps, up to the first after which the servers may have different objects."""
    verdicts = []
    for pair in zip(there, here, strict=True):
        verdict = judge(*pair, listed)
        verdicts.append(verdict)
        if verdict.unlisted or verdict.has_consequences:
            break
    return verdicts


def passes_silently(verdict: Verdict) -> bool:
    """Whether a step succeeds only here, without a warning about that."""
    return verdict.only_we_allow and all(_UPSTREAMS_WARNING in text for text in verdict.here.seen['warnings'])


def report(verdicts: Sequence[Verdict], version: str, *, in_full: bool = False) -> Iterator[str]:
    """The report's lines. `in_full` shows the steps of each differing history, and else the shortest is an example."""
    by_seed: dict[int, list[Verdict]] = {}
    for verdict in verdicts:
        by_seed.setdefault(verdict.there.seed, []).append(verdict)
    histories = sorted(by_seed.values(), key=len)
    differing = [steps for steps in histories if steps[-1].unlisted]
    if in_full:
        for steps in differing:
            yield from _each_step(steps)
    else:
        yield from each_cause([steps[-1] for steps in differing])
    rows = Counter(row for steps in histories for row in sorted({row for step in steps for row in step.rows}))
    for row, count in rows.most_common():
        yield f'{count} x as listed: {row}'

    def share(count: int) -> str:
        return f'{count} ({count / len(histories):.2%})'

    refused = sum(not verdict.there.allowed for verdict in verdicts)
    lenient = [steps for steps in histories if any(step.only_we_allow for step in steps)]
    silent = sorted(steps[0].there.seed for steps in lenient if any(map(passes_silently, steps)))
    yield f'{len(histories)} histories beside {version}, which refuses {refused} of {len(verdicts)} compared steps'
    yield f'  agree wholly:               {share(sum(all(step.agrees for step in steps) for steps in histories))}'
    yield f'  agree, or differ as listed: {share(len(histories) - len(differing))}'
    yield f'  succeed only here:          {len(lenient)}, of them without a warning: {len(silent)}'
    if silent:
        yield f'    seeds {" ".join(map(str, silent))}'


def _each_step(steps: Sequence[Verdict]) -> Iterator[str]:
    yield f'seed {steps[0].there.seed}{", ONLY WE ALLOW" if steps[-1].only_we_allow else ""}:'
    for step in steps:
        code = step.there.seen.get('response', {}).get('code', '')
        yield f'  {code:>3} {step.there.given}'
    for difference in steps[-1].unlisted:
        yield f'    real {difference.there}\n    ours {difference.here}'
