"""Judges the runs of one variation.

For a field, A is the sample and B the changed sample. "A, then B" must give the children of "created as B", and
"A, B, A" those of A. Every other variation must only end without a problem.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from kubeling.finder.judging import health, ownership, waits
from kubeling.finder.judging.children import Children, is_childless, is_compared
from kubeling.finder.judging.comparison import ZERO, problems_of
from kubeling.finder.judging.masks import Mask
from kubeling.finder.judging.names import Names, learn_names
from kubeling.finder.judging.records import UNDONE, Effect, Key, Record, State, joined, pods_in
from kubeling.finder.judging.verdicts import lack_of, unrest_of
from kubeling.finder.model import Variation, without_padding
from kubeling.finder.results import Severity, TrialOutcome

_ABOUT_A_NAME = re.compile(r'name(?!space)|long|length|characters|invalid', re.IGNORECASE)
"""A complaint declines a name only with one of these words. "Deployment not found" merely shows the bug."""
_ONLY_AT_CREATION = re.compile(r'bootstrap|initial(?!Delay)|restoreFrom', re.IGNORECASE)
_WRONG_WHILE_BUSY = frozenset({'refused', 'panic', 'exit', 'loop'})
"""The kinds of effects that running pods do not excuse. An operator may rightly put a change off until they end."""


@dataclass(frozen=True, slots=True)
class Played:
    """The records of a course, as far as it got."""

    records: tuple[Record, ...] = ()
    prelude: tuple[Record, ...] = ()
    refusal: str = ''
    """Why the cluster refused the step of the last record."""
    busy: Played | None = None
    """For a field, the run that makes the change while the pods that are meant to finish still run."""


@dataclass(frozen=True, slots=True)
class Judgement:
    """What the runs of a variation have shown."""

    outcome: TrialOutcome
    detail: str = ''
    effects: tuple[Effect, ...] = ()
    run: Record | None = None
    """The evidence for an alarm."""
    blocker: str = ''
    """For `not compared`: what stood in the way, and the remedy. It is empty if the rule leaves nothing to compare."""
    mask: Mask | None = None
    """For `not compared`: the rule that applies."""

    def is_due_to(self, *masks: Mask) -> bool:
        return self.mask in masks


def judge(
    variation: Variation,
    references: Sequence[Record],
    fresh: Sequence[Played],
    played: Played,
    *,
    accepts_unready: bool = False,
) -> Judgement:
    """Judge a variation by the runs so far.

    references:       runs that created the unchanged samples.
    fresh:            for a field, runs that created the changed sample.
    played:           the run of the variation's own steps.
    accepts_unready:  whether the user lets the search pass although the operator waits for its application.
    """
    judgement = _Judge(variation, references, fresh, played).judgement()
    return replace(judgement, blocker='') if accepts_unready and judgement.is_due_to(Mask.UNREADY) else judgement


def may_differ_while_busy(judgement: Judgement) -> bool:
    """Whether a change is a valid one without an alarm, so that it is worth making while pods still run."""
    is_valid = not judgement.is_due_to(Mask.INVALID, Mask.DORMANT)
    return is_valid and judgement.outcome in {'passed', 'no effect', 'not compared'}


class _Judge:
    def __init__(
        self, variation: Variation, references: Sequence[Record], fresh: Sequence[Played], played: Played
    ) -> None:
        self._variation = variation
        self._references = references
        self._reference = references[0]
        self._played = played
        self._fresh = [joined(run.records) for run in fresh]
        self._fresh_refusal = fresh[0].refusal if fresh else ''
        self._names = _joined_names(learn_names(references), learn_names(self._fresh))
        self._children = Children(references, (*self._fresh, *played.records), self._names, variation.field)
        self._bystanders = waits.bystanders(self._reference)
        usual = (*references, *played.prelude)
        self._usual = {self._names.family(effect) for run in usual for effect in problems_of(run, self._names)}

    def judgement(self) -> Judgement:
        played = self._played
        if self._variation.kind == 'stranger':
            return self._of_stranger()
        for record in (*self._fresh[-1:], *played.records):
            failures = [effect for effect in self._problems(record) if effect.kind not in {*UNDONE, 'unsettled'}]
            if failures:
                return self._alarm(failures, record)
            if record.is_cut:
                is_invalid = self._variation.is_guess and any(record is created for created in self._fresh)
                return _excused(Mask.INVALID) if is_invalid else _cut_short(record)
        if self._variation.kind == 'field':
            judgement = self._of_field()
            return judgement if judgement.effects else self._while_busy() or judgement
        if played.refusal:
            return Judgement('not tried', played.refusal)
        if self._variation.kind == 'secret':
            return self._of_secret(played.records[-1])
        if self._variation.kind == 'deletion':
            return self._of_deletion(played.records[-1])
        return self._of_name(played.records[-1]) if self._variation.kind == 'name' else self._of_pod()

    def _problems(self, record: Record) -> list[Effect]:
        """What is wrong with a run in itself, and is not wrong with the unchanged samples."""
        found = [
            replace(effect, key=effect.key._replace(name=without_padding(effect.key.name, '')))
            for effect in problems_of(record, self._names)
            if effect.severity is not Severity.NOTE
        ]
        # In two cases a finalizer may stay, and observedGeneration may lag. The operator may be waiting for a pod or
        # for its application (Mask.UNREADY), or the sample lies in a namespace that the operator does not watch.
        if record.awaited or self._is_ignored():
            found = [effect for effect in found if effect.kind not in {'held', 'behind'}]
        return [effect for effect in found if self._names.family(effect) not in self._usual]

    def _is_ignored(self) -> bool:
        """Whether the samples were created in another namespace to be deleted, and the operator does not watch it."""
        return self._variation.kind == 'deletion' and any(not earlier.writes for earlier in self._played.prelude)

    def _alarm(self, effects: Sequence[Effect], record: Record) -> Judgement:
        """An alarm whose headline begins with its cause."""
        records = self._played.records
        position = next((index for index, other in enumerate(records) if other is record), None)
        cause = f'after "{self._variation.title}"'
        if self._variation.kind == 'name':
            lengths = (len(e.key.name) for e in record.events if e.actor == 'scenario' and e.change == 'create')
            cause = next((f'with a name of {length} characters' for length in lengths), cause)
        elif self._played.busy and record in self._played.busy.records:
            cause += ' while pods run'
        elif position is None:
            cause = f'for a new object with "{self._variation.title}"'
        elif position and self._variation.kind == 'field':
            cause += ' is undone'
        worst, *others = (replace(effect, text=without_padding(effect.text)) for effect in effects)
        run = record if position is None else joined(records[: position + 1])
        return Judgement('alarm', worst.text, (replace(worst, text=f'{cause}, {worst.text}'), *others), run)

    def _of_name(self, record: Record) -> Judgement:
        new = health.complaints(record.after) - health.complaints(record.before)
        if any(_ABOUT_A_NAME.search(value) for _, _, value in new):
            return _excused(Mask.DECLINED)
        effects = self._problems(record)
        if not effects:
            return Judgement('passed' if record.writes else 'no effect')
        sample = next(event.key for event in record.events if event.actor == 'scenario' and event.change == 'create')
        # The bug is that the name is accepted, whichever child fails first.
        worst = Effect(Severity.WRONG_STATE, 'name', effects[0].text, Key(sample.resource))
        return self._alarm([worst, *effects[1:]], record)

    def _of_deletion(self, record: Record) -> Judgement:
        if self._is_ignored():
            return Judgement('not tried', 'it cannot be deleted, and the operator ignores other namespaces')
        deleted = [event for event in record.events if event.actor == 'scenario' and event.change == 'delete']
        staying = [event.key for event in deleted if event.uid in record.after]
        if not staying:
            return Judgement('passed')
        if record.awaited:
            return _excused(Mask.UNREADY, waits.blocker_of_dial(record.awaited))
        return self._alarm([Effect(Severity.STUCK, 'held', f'{staying[0]} never goes away', staying[0])], record)

    def _of_pod(self) -> Judgement:
        records = self._played.records
        whole = joined(records)
        if whole.loses_pods:
            return Judgement('not compared', 'nothing replaces the pod')
        if len(records) < len(self._variation.course.steps):  # the pod is still meant to be unready
            return _excused(Mask.UNREADY)
        wait = self._wait_for_pods(whole) or _wait_for_application(whole)
        if wait:
            return wait
        effects = [*self._problems(records[-1]), *_lingering(whole.before, whole.after)]
        return self._alarm(effects, records[-1]) if effects else Judgement('passed')

    def _of_stranger(self) -> Judgement:
        """Judge only what happens to the stranger's object. The operator may fail in any way at its content."""
        played = self._played
        if played.refusal:
            return Judgement('not tried', played.refusal)
        own, *of_sample = played.records
        # The object's namespace may be created before it.
        creations = [event for event in own.events if event.actor == 'scenario' and event.change == 'create']
        if not creations:
            return Judgement('not tried', 'the object exists before the sample')
        is_refused = bool(of_sample) and self._is_refused(of_sample[0])
        harm = ownership.harm_to_stranger(creations[-1], played.records, is_refused=is_refused)
        if harm:
            return self._alarm([harm], played.records[-1])
        return _cut_short(played.records[-1]) if played.records[-1].is_cut else Judgement('passed')

    def _is_refused(self, creation: Record) -> bool:
        """Whether the operator complains about a new sample, or keeps failing at it, as it does not otherwise."""
        keeps_failing = creation.keeps_failing and not any(run.keeps_failing for run in self._references)
        return keeps_failing or _complains(self._reference.after, creation.after)

    def _of_secret(self, record: Record) -> Judgement:
        if not any(event.actor == 'scenario' and event.change == 'delete' for event in record.events):
            return Judgement('not tried', 'the Secret has another name in each run')
        loss = ownership.unnoticed_loss(record)
        return self._alarm([loss], record) if loss else Judgement('passed' if record.writes else 'no effect')

    def _while_busy(self) -> Judgement | None:
        """The alarm of a change that came while pods ran, if there is one."""
        busy = self._played.busy
        if busy is None or busy.refusal or not busy.records:
            return None
        record = busy.records[0]
        earlier = {effect.id for run in busy.prelude for effect in problems_of(run, self._names)}
        effects = [e for e in self._problems(record) if e.kind in _WRONG_WHILE_BUSY and e.id not in earlier]
        if _complains(record.before, record.after):  # Mask.DECLINED
            effects = [effect for effect in effects if effect.kind != 'refused']
        return self._alarm(effects, record) if effects else None

    def _of_field(self) -> Judgement:
        if self._fresh_refusal:
            return Judgement('refused', self._fresh_refusal)
        created = self._fresh[-1]
        refused = [effect for effect in self._problems(created) if effect.kind == 'refused']
        if refused and not self._variation.is_guess and not _complains(self._reference.after, created.after):
            return self._alarm(refused, created)
        played = self._played
        accepted = played.records[:-1] if played.refusal else played.records
        if not accepted:
            return Judgement('refused', played.refusal) if played.refusal else Judgement('not tried')
        there = self._of_change(accepted[0], created)
        if there.effects or there.is_due_to(Mask.DORMANT):
            return there
        change, *undoings = accepted
        for undoing in undoings:
            back = self._of_undoing(change, undoing, is_applied=there.outcome == 'passed' and change.has_reaction)
            is_blocked = back.blocker and not there.blocker and not there.is_due_to(Mask.INVALID)
            if back.effects or is_blocked or (there.outcome == 'passed' and back.outcome == 'not compared'):
                return back
        if there.outcome != 'passed' or any(is_compared(write, change) for write in change.reactions):
            return there
        return _excused(Mask.HISTORY) if change.has_reaction else Judgement('no effect')

    def _of_change(self, record: Record, created: Record) -> Judgement:
        """Judge "A, then B"."""
        field = self._variation.field
        is_worse = health.bad_fields(record.after) - health.bad_fields(record.before) - health.bad_fields(created.after)
        is_declined = _complains(record.before, record.after) or (is_worse and not self._unready(record))
        lacking = self._lacking_rights(created) or (self._lacking_rights(record) if is_declined else [])
        if lacking and not self._variation.is_guess:  # a guess may name a namespace that is rightly out of reach
            return _excused(Mask.INVALID, f'In a variation the operator lacks a right. {lack_of(lacking).reason}')
        if is_declined:
            return _excused(Mask.DECLINED)
        if self._is_invalid(created):
            is_wrong_value = self._variation.is_guess or self._is_refused(created)
            return _excused(Mask.INVALID, '' if is_wrong_value else self._blocker_of_pods(created))
        runs = (record, *self._fresh)
        wait = self._wait_for_pods(*runs) or _wait_for_application(*runs)
        # The pods of a new object start, so one that lacks something here is the bug, and no reason to wait.
        is_broken = any(effect.kind == 'unstartable' for effect in self._problems(record))
        judgement = self._compared(record, [run.after for run in self._fresh], wait=None if is_broken else wait)
        if judgement.effects and (health.PAUSING.search(field) or _ONLY_AT_CREATION.search(field)):
            return _excused(Mask.PAUSED)
        return judgement

    def _unready(self, record: Record) -> set[Key]:
        """The pods that the operator may be waiting for."""
        return record.unready - self._bystanders

    def _blocker_of_pods(self, *runs: Record) -> str:
        return waits.blocker_among([s for run in runs for s in run.stalls if s.key not in self._bystanders])

    def _wait_for_pods(self, *runs: Record) -> Judgement | None:
        """The judgement of a difference that unready pods may explain; None if these runs have none."""
        if not any(map(self._unready, runs)):
            return None
        usual = set(map(self._names.general, self._reference.unready))
        is_due_to_value = any(set(map(self._names.general, created.unready)) - usual for created in self._fresh)
        if self._variation.is_guess and is_due_to_value:  # as with an invented node selector
            return _excused(Mask.INVALID)
        return _excused(Mask.UNREADY, self._blocker_of_pods(*runs))

    def _lacking_rights(self, record: Record) -> list[str]:
        """The requests that RBAC refuses only with the change. An operator does its work without Events."""
        new = set(record.forbidden).difference(*(run.forbidden for run in self._references))
        return sorted(request for request in new if not request.split()[1].startswith('events'))

    def _dormant_sample(self, change: Record) -> Key | None:
        """The changed sample, if it gets no children at its creation, and not because this field switches them off."""
        samples = [event.key for event in change.events if event.actor == 'scenario']
        childless = [key for key in samples if is_childless(key, self._reference)]
        dormant = (key for key in childless if self._reference.logs_errors or is_childless(key, self._fresh[-1]))
        return next(dormant, None)

    def _is_invalid(self, created: Record) -> bool:
        """Whether the operator does not get through its work for a sample that was created with the change."""
        reference = self._reference
        if self._problems(created) or self._is_refused(created) or self._lacking_rights(created):
            return True
        # A flag may switch a child off. A guessed value with that effect rather names something that does not exist.
        # After an error in the log, a removed section was rather one that the operator requires.
        is_doubtful = self._variation.is_guess or (self._variation.is_removal and created.logs_errors)
        count = self._children.count(created.after)
        return count < self._children.count(reference.after) and (is_doubtful or not count)

    def _of_undoing(self, there: Record, back: Record, *, is_applied: bool) -> Judgement:
        """Judge "A, B, A". `is_applied` says whether the operator has rightly changed its children for B."""
        if health.complaints(back.after) - health.complaints(there.after) - health.complaints(there.before):
            return _excused(Mask.DECLINED)
        controls = [there.before, *(reference.after for reference in self._references)]
        wait = None if is_applied and waits.works_while_unready(there, back) else self._wait_for_pods(back)
        if not (is_applied and self._only_polls(there, back)):
            wait = wait or _wait_for_application(back)
        return self._compared(back, controls, _lingering(there.before, back.after), wait=wait)

    def _only_polls(self, there: Record, back: Record) -> bool:
        """Whether the operator tries to reach its application all the time, and no more so for the undoing."""
        is_always = all(run.awaited for run in (there, *self._references))
        has_new_address = {address for _, address in back.dials} - {address for _, address in there.dials}
        # An operator may add a member at once, and yet need the application's help to take it away.
        return is_always and not has_new_address and pods_in(there.after) <= pods_in(there.before)

    def _compared(
        self, record: Record, controls: Sequence[State], further: Sequence[Effect] = (), *, wait: Judgement | None
    ) -> Judgement:
        """Judge the end of a step. `wait` is the judgement of a difference if the operator may still be waiting."""
        # A refused write comes first, because it explains the differences.
        problems = self._problems(record)
        refused = [effect for effect in problems if effect.kind == 'refused']
        differences = self._children.differences(record.after, controls)
        effects = [*refused, *(found for found in differences if isinstance(found, Effect)), *further]
        effects += [effect for effect in problems if effect not in refused]
        if not effects:
            return next((_excused(found) for found in differences if isinstance(found, Mask)), Judgement('passed'))
        if wait and not refused:
            return wait
        if _requested(record.after) not in map(_requested, controls):
            return _excused(Mask.DEFAULTED)
        dormant = self._dormant_sample(record)
        if dormant and not refused and any(effect.kind == 'remains' for effect in effects):
            advice = 'It may need a sample that comes after it. Pass that one first.'
            return _excused(Mask.DORMANT, f'{dormant} gets its first children only at an unrelated change. {advice}')
        return self._alarm(effects, record)


def _excused(mask: Mask, blocker: str = '') -> Judgement:
    if mask is Mask.DECLINED:
        return Judgement('declined', mask.value)
    return Judgement('not compared', str(mask), blocker=blocker, mask=mask)


def _wait_for_application(*runs: Record) -> Judgement | None:
    """The judgement of a difference that the silent application may explain; None if these runs do not dial it."""
    return next((_excused(Mask.UNREADY, waits.blocker_of_dial(run.awaited)) for run in runs if run.awaited), None)


def _cut_short(record: Record) -> Judgement:
    """The judgement of a run that was ended before it came to rest."""
    causes = [f'{problem.text}.' for problem in record.problems if problem.kind != 'unsettled']
    blocker = f'A variation was cut short: {causes[-1] if causes else unrest_of(record)}'
    return Judgement('not compared', 'the objects never come to rest', blocker=without_padding(blocker))


def _complains(before: State, after: State) -> bool:
    return bool(health.complaints(after) - health.complaints(before))


def _lingering(before: State, after: State) -> list[Effect]:
    """The bad conditions that stay although all is as it was before."""
    return [
        Effect(Severity.WRONG_STATE, 'wrong', f'{path} of {key} stays {value}', key, f'{path}={value}')
        for key, path, value in sorted(health.bad_fields(after) - health.bad_fields(before))
    ]


def _requested(state: State) -> set[tuple[Key, str, str]]:
    """What the stored samples ask for."""
    return {
        (item.key, path, value)
        for item in state.values()
        for path, value in item.fields.items()
        if item.creator == 'scenario' and path.startswith('spec') and value not in ZERO
    }


def _joined_names(of_references: Names, of_fresh: Names) -> Names:
    patterns = (*of_references.patterns, *of_fresh.patterns)
    # Forks of one run share the random names of the earlier samples, so those only seem stable.
    stable = {key for key in of_fresh.stable if of_references.general(key) == key}
    return replace(of_references, patterns=patterns, stable=of_references.stable | stable)
