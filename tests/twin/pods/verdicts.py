"""Judges our observations against those of real runs: what differs, what is a false green, and what is known."""

import functools
import math
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.twin.pods.observations import AT_THE_END, OF_PROGRAMS, Observations, kind_of

ABSENT = 'absent'
TOLERANCE_S = 4
TOLERANCE_SHARE = 0.15
"""Two times agree if they are at most TOLERANCE_S and this share of the shorter one apart."""
SIGNIFICANCE = 0.01
"""Two rates differ if equal ones would be so far apart less often than this."""


@dataclass(frozen=True)
class Known:
    """An entry of known.yaml. All but `row` and `open` are regular expressions that a difference must match."""

    row: str = ''
    """Words of the row of docs/reference/divergences.md that admits the difference."""
    open: str = ''
    """What is wrong, if the difference is a bug."""
    pods: str = ''
    scenario: str = ''
    key: str = ''
    there: str = ''
    here: str = ''


@functools.cache
def known_differences() -> list[Known]:
    return [Known(**entry) for entry in yaml.safe_load(Path(__file__).with_name('known.yaml').read_text())]


@dataclass(frozen=True)
class Difference:
    pods: str
    scenario: str
    key: str
    there: str
    here: str

    @property
    def is_false_green(self) -> bool:
        """Whether something succeeds here that fails there, or succeeds sooner or more often."""
        kind = kind_of(self.key)
        return ABSENT not in (self.there, self.here) and _success(kind, self.here) > _success(kind, self.there)

    def can_come_from_load(self, depends: str) -> bool:
        """Whether a busy machine can cause the difference, in a scenario that `depends` on that."""
        if depends == 'timer' and kind_of(self.key) == 'seconds':
            return not {self.there, self.here} & {ABSENT, 'never'} and float(self.here) > float(self.there)
        if depends == 'probe' and self.key == 'events: all':
            events = set(self.there.split(', ')) ^ set(self.here.split(', '))
            return all(event.startswith('Warning Unhealthy ') for event in events)
        return False

    @property
    def known(self) -> Known | None:
        for entry in known_differences():
            if all(re.search(getattr(entry, name), text, re.DOTALL) for name, text in vars(self).items()):
                return entry
        return None


@dataclass(frozen=True)
class Verdict:
    """The result of one scenario."""

    compared: int
    unsteady: int
    """The observations that are not compared, because the real runs disagree."""
    differences: list[Difference]


def judge(pods: str, scenario: str, real_runs: Sequence[Observations], ours: Observations) -> Verdict:
    """Compare each observation that either side has, and on which all real runs agree."""
    keys = sorted(set(ours).union(*real_runs))
    if pods == 'simulated':
        keys = [key for key in keys if kind_of(key) not in OF_PROGRAMS]
        if 'Normal Started' in real_runs[0].get('events: all', ''):  # then a program decides how the pod ends
            keys = [key for key in keys if not key.endswith(AT_THE_END)]
    unsteady = 0
    differences = []
    for key in keys:
        kind = kind_of(key)
        real = [run.get(key, ABSENT) for run in real_runs]
        if not all(agree(kind, real[0], other) for other in real):
            unsteady += 1
            continue
        there = _pooled(real) if kind == 'rate' else real[0]
        here = ours.get(key, ABSENT)
        if not agree(kind, there, here):
            differences.append(Difference(pods, scenario, key, there, here))
    return Verdict(len(keys) - unsteady, unsteady, differences)


def agree(kind: str, one: str, other: str) -> bool:
    if one == other or {one, other} & {ABSENT, 'never'}:
        return one == other
    if kind == 'seconds':
        shorter, longer = sorted((float(one), float(other)))
        return longer - shorter <= TOLERANCE_S + TOLERANCE_SHARE * shorter
    return kind == 'rate' and fisher(*_counts(one), *_counts(other)) >= SIGNIFICANCE


def fisher(hits: int, tries: int, other_hits: int, other_tries: int) -> float:
    """The two-sided p-value of Fisher's exact test."""
    all_hits = hits + other_hits
    ways = [math.comb(tries, count) * math.comb(other_tries, all_hits - count) for count in range(all_hits + 1)]
    return sum(way for way in ways if way <= ways[hits]) / sum(ways)


def _counts(rate: str) -> tuple[int, int]:
    hits, tries = rate.split('/')
    return int(hits), int(tries)


def _pooled(rates: Sequence[str]) -> str:
    hits, tries = zip(*map(_counts, rates), strict=True)
    return f'{sum(hits)}/{sum(tries)}'


def _success(kind: str, text: str) -> float:
    """How good an observation looks to a test. Only values for one key can be compared."""
    match kind:
        case 'inside' | 'exec':
            return float(text.startswith('exit 0:'))
        case 'log':
            return float(not text.startswith('refused'))
        case 'status' | 'sequence':
            now = re.sub(r'\(last [^)]*\)', '', text)
            return len(set(re.findall(r'and Ready|Succeeded|\w+ running|\w+ terminated Completed', now)))
        case 'seconds':
            return -math.inf if text == 'never' else -float(text)
        case 'rate':
            hits, tries = _counts(text)
            return hits / tries
    return 0
