"""A benchmark's figures and their output: printed as JSON at once, and kept for the tables at the end."""

import contextlib
import json
import statistics
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from tests.lab import guard


@dataclass
class Figures:
    """What one case measured: name → value, one list entry a run."""

    values: dict[str, list[float]] = field(default_factory=dict)

    def add(self, **figures: float) -> None:
        for name, value in figures.items():
            self.values.setdefault(name, []).append(value)

    def median(self, name: str) -> float:
        return statistics.median(self.values[name])


@dataclass(frozen=True)
class Result:
    """One case: our figures, and those of the better peer with its name."""

    bench: str
    case: str
    figures: Figures
    peer: tuple[str, Figures] | None
    partial: bool = False
    """Whether a signal stopped the case before all its runs were done."""

    def records(self) -> Iterator[dict[str, Any]]:
        """A JSON object for each figure. `value` is the median, and `range` has the lowest run and the highest."""
        for metric, runs in self.figures.values.items():
            record = {'bench': self.bench, 'case': self.case, 'metric': metric, **_summed_up('', runs)}
            if self.peer is not None and (others := self.peer[1].values.get(metric)):
                other = statistics.median(others)
                ratio = round(statistics.median(runs) / other, 3) if other else None
                record |= {'peer': self.peer[0], **_summed_up('peer_', others), 'ratio': ratio}
            record['runs'] = len(runs)
            if self.partial:
                record['partial'] = True
            yield record


def _summed_up(side: str, runs: Sequence[float]) -> dict[str, Any]:
    ends = {f'{side}range': [round(min(runs), 3), round(max(runs), 3)]} if len(runs) > 1 else {}
    return {f'{side}value': round(statistics.median(runs), 3), **ends}


@dataclass
class Output:
    """Where the results of this process go."""

    as_json: bool = True
    results: list[Result] = field(default_factory=list)
    """What was measured, in order."""


OUTPUT = Output()


def emit(bench: str, case: str, figures: Figures, peer: tuple[str, Figures] | None = None) -> None:
    """Keep the result of a case, and print one JSON object for each figure unless a person reads the output."""
    if not figures.values:  # a signal came before the first run had ended
        return
    result = Result(bench, case, figures, peer, partial=guard.stopped())
    OUTPUT.results.append(result)
    if OUTPUT.as_json:
        for record in result.records():
            print(json.dumps(record), flush=True)


def emit_each(bench: str, cases: Mapping[str, Figures]) -> None:
    for case, figures in cases.items():
        emit(bench, case, figures)


@contextlib.contextmanager
def reporting(report: Callable[[], None]) -> Iterator[None]:
    """Call `report` after the block, or with the runs so far when a signal stops the benchmark."""
    with guard.on_stop(report):
        yield
    report()
