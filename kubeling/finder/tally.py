"""The outcomes of a search's trials so far, and the alarms that follow from them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from kubeling.finder.judging.baseline import Baseline, control_of
from kubeling.finder.judging.comparison import compare, is_alarming
from kubeling.finder.judging.findings import Alarm
from kubeling.finder.judging.records import Record
from kubeling.finder.model import Play
from kubeling.finder.running.trials import Order, Outcome, planned
from kubeling.finder.running.workers import Failure


class Tally:
    """Hands out the planned trials, and takes in their outcomes."""

    def __init__(self, baseline: Baseline, plays: Sequence[Play]) -> None:
        self.baseline = baseline
        self.trials = [planned(play, baseline.steps) for play in plays]
        self.runs = 0
        self._plays = plays
        self._alarms: dict[int, Alarm] = {}
        self._controls: dict[Play, list[Record]] = {}
        self._confirmed: set[str] = set()

    @property
    def alarms(self) -> list[Alarm]:
        return [self._alarms[number] for number in sorted(self._alarms)]

    def orders(self) -> Iterator[Order]:
        for number, play in enumerate(self._plays):
            yield Order(number, play, tuple(self._controls.get(control_of(play), ())), frozenset(self._confirmed))

    def add(self, order: Order, outcome: Outcome | Failure) -> None:
        if isinstance(outcome, Failure):
            self.trials[order.number] = replace(self.trials[order.number], outcome='error', detail=outcome.text)
            return
        self.trials[order.number] = outcome.trial
        self.runs += outcome.runs
        self._confirmed |= outcome.confirmed
        self._controls.setdefault(control_of(order.play), []).extend(outcome.controls)
        for number, alarm in list(self._alarms.items()) if outcome.controls else ():
            if control_of(alarm.play) == control_of(order.play):
                self._judge(number, alarm.run)
        if outcome.run:
            self._judge(order.number, outcome.run)

    def _judge(self, number: int, run: Record) -> None:
        """Judge a run by all controls that are known by now. A new one may show that the fault was not the cause."""
        play = self._plays[number]
        controls = (*self.baseline.controls(play), *self._controls[control_of(play)])
        effects = compare(run, controls, self.baseline.names, play.kind)
        trial = replace(self.trials[number], outcome='passed', finding='')
        self._alarms.pop(number, None)
        if effects and effects[0].id in self._confirmed:
            trial = replace(trial, outcome='alarm', finding=effects[0].id)
            self._alarms[number] = Alarm(play, trial, run, controls, tuple(effects))
        elif is_alarming(effects):
            trial = replace(trial, outcome='unconfirmed', detail=str(effects[0]))
        self.trials[number] = trial
