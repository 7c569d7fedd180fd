"""The stage of a search that makes the variations, and collects their outcomes."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from kcore.meta.objects import Obj
from kubeling.finder.inputs import derived
from kubeling.finder.inputs.variations import needed_samples, plan_variations
from kubeling.finder.judging.findings import Alarm
from kubeling.finder.judging.verdicts import OUT_OF_TIME
from kubeling.finder.model import short, target_of
from kubeling.finder.results import Trial
from kubeling.finder.running.first_run import FirstRun, run_first
from kubeling.finder.running.limits import run_within
from kubeling.finder.running.variations import Origin, Varied, make_variation, origin_of
from kubeling.finder.running.workers import Failure, Workers


class Varying:
    """The variations of the samples that a first run has created."""

    def __init__(self, first: FirstRun, changes_max: int) -> None:
        self._first = first
        subjects = _subjects(first)
        samples = needed_samples(first.samples, subjects)
        self.steps = tuple(map(derived.creation, samples))
        """The steps that come before the variations."""
        has_pods = any(event.key.resource == 'pods' for record in first.records for event in record.events)
        creations = zip(first.samples, first.records, strict=False)
        children = {sample['kind']: record.children for sample, record in creations if sample in subjects}
        self._variations, self.omitted = plan_variations(
            first.setup, samples, subjects, first.crds, changes_max=changes_max, has_pods=has_pods, children=children
        )
        for sample in first.samples:
            if sample not in subjects:
                has_twin = any(sample['kind'] == subject['kind'] for subject in subjects)
                reason = 'another sample of its kind was varied' if has_twin else 'the operator does not react to it'
                step = f'vary {short(target_of(sample))}'
                self.omitted.append(Trial(None, step, 'no fault', 'not tried', detail=reason))
        self.trials = [variation.trial('not tried', OUT_OF_TIME) for variation in self._variations]
        self.runs = 0
        self.forbidden: set[str] = set()
        """The operator's requests that RBAC refused in a variation."""
        self._alarms: dict[int, Alarm] = {}

    @property
    def alarms(self) -> list[Alarm]:
        return [self._alarms[number] for number in sorted(self._alarms)]

    @property
    def blockers(self) -> list[str]:
        return [trial.blocker for trial in self.trials if trial.blocker]

    @property
    def done(self) -> int:
        return len([trial for trial in self.trials if trial.detail != OUT_OF_TIME])

    def run(self, size: int, left_s: Callable[[], float], on_outcome: Callable[[], None]) -> None:
        """Make the variations in `size` workers, while time is left. Raises OutOfTime."""
        if not self._variations:
            return
        origin = self._origin(left_s)
        if origin is None:
            self.trials = [v.trial('error', 'the samples could not be created again') for v in self._variations]
            return

        def jobs() -> Iterator[tuple[int, frozenset[str]]]:
            for number in range(len(self._variations)):
                yield number, frozenset(origin.names.family(alarm.effects[0]) for alarm in self.alarms)

        def work(job: tuple[int, frozenset[str]]) -> Varied:
            number, confirmed = job
            return make_variation(origin, self._variations[number], confirmed)

        with Workers(work, size) as workers:
            for (number, _), varied in workers.results(jobs(), lambda: left_s() <= 0):
                if isinstance(varied, Failure):
                    self.trials[number] = self._variations[number].trial('error', varied.text)
                else:
                    self.trials[number] = varied.trial
                    self.runs += varied.runs
                    self.forbidden.update(varied.forbidden)
                    if varied.alarm:
                        self._alarms[number] = varied.alarm
                on_outcome()

    def _origin(self, left_s: Callable[[], float]) -> Origin | None:
        first = self._first
        count = len(self.steps)
        if tuple(first.steps[:count]) == self.steps:
            first = replace(first, steps=first.steps[:count], records=first.records[:count])
        else:
            first = run_within(run_first(first.setup, self.steps, (), lambda *_: None), left_s())
            self.runs += 1
        if first.is_cut or len(first.steps) < count:
            return None
        self.runs += 1
        return run_within(origin_of(first), left_s())


def _subjects(first: FirstRun) -> list[Obj]:
    """One sample of each kind to which the operator reacts. The first whose pods all get ready is preferred."""
    creations = list(zip(first.samples, first.records, strict=False))
    heeded = {write.key.resource for _, record in creations for write in record.writes}
    state = creations[-1][1].after if creations else {}
    candidates = []
    for sample, record in creations:
        created = [event for event in record.events if event.change == 'create']
        # The reaction to a sample may come only with a later one, which it refers to.
        is_heeded = record.writes or any(event.key.resource in heeded for event in created)
        if is_heeded and sample['metadata'].get('name'):
            is_unready = any(state[event.uid].is_unready for event in created if event.uid in state)
            candidates.append(((not record.has_reaction, is_unready), sample))
    chosen: dict[str, Obj] = {}
    for _, sample in sorted(candidates, key=lambda candidate: candidate[0]):
        chosen.setdefault(sample['kind'], sample)
    return list(chosen.values())
