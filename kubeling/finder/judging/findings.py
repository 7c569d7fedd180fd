"""Groups alarms by their worst effect, and gathers the evidence for each group."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from kubeling.finder.judging.names import Names
from kubeling.finder.judging.records import Effect, Event, Record
from kubeling.finder.model import RunPlan, Variation, without_padding
from kubeling.finder.results import Entry, Finding, Trial

CAUSES_MAX = 6
EFFECTS_MAX = 12
LOG_LINES_MAX = 40
LOG_LINES_AFTER = 4
TIMELINE_MAX = 400
_STAMP = re.compile(
    r'\d\d:\d\d:\d\d[.,\d]*( +\d+ )?'  # a time, and the process that klog names after it
    r'|\b\d{10,}(\.\d+)?|\d\.\d+e\+?0?9'  # a time since the epoch
    r'|\b[\d.]+[nµm]?s\b'  # a duration
    r'|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}'  # the id of a reconcile
)
"""What differs between the repetitions of one line of a log."""


@dataclass(frozen=True, slots=True)
class Alarm:
    """A run that went wrong."""

    plan: RunPlan
    trial: Trial
    run: Record
    controls: tuple[Record, ...]
    """Empty if the run is wrong in itself, without a fault."""
    effects: tuple[Effect, ...]
    variation: Variation | None = None


def grouped(alarms: Iterable[Alarm], names: Names) -> list[list[Alarm]]:
    """The alarms by their worst effect, whichever sample has it, worst first."""
    groups: dict[str, list[Alarm]] = {}
    for alarm in alarms:
        groups.setdefault(names.family(alarm.effects[0]), []).append(alarm)
    return sorted(groups.values(), key=lambda group: group[0].effects[0].severity.rank)


def finding_of(group: Sequence[Alarm], names: Names, start: Record | None = None) -> Finding:
    """The finding of a group, with the evidence of its first alarm. `start` is the operator's undisturbed start."""
    alarm = group[0]
    worst = alarm.effects[0]
    events = alarm.run.events
    control = alarm.controls[0].events if alarm.controls else ()
    extra = _unmatched(events, [other.events for other in alarm.controls], names) if alarm.controls else []
    lacking = _unmatched(control, [events], names)
    fault = next((index for index, event in enumerate(events) if event.actor == 'fault'), 0)
    done = [index for index in extra if index >= fault]
    sentence, place = _first_difference(alarm, done, [control[index] for index in lacking], names)
    if not alarm.controls:  # the last write to the object shows what the operator did instead
        writes = (index for index, e in enumerate(events) if e.request and names.general(e.key) == worst.key)
        place = max(writes, default=None)
    causes = _causes(events, place, alarm.controls) if alarm.controls else _faultless_causes(events, place)
    faulted = _timeline(events, extra)
    traces = [effect for effect in alarm.effects if effect.kind == 'trace']
    others = [effect for effect in alarm.effects[1:] if effect not in traces[1:]]
    others += [member.effects[0] for member in group if not (member.controls or member.variation)]
    further = list(dict.fromkeys(effect.text for effect in others if effect.text != worst.text))
    if len(further) > EFFECTS_MAX:
        further[EFFECTS_MAX:] = [f'and {len(further) - EFFECTS_MAX} more']
    around_s = events[place].time_s if alarm.controls and place is not None else None
    since_s = next((event.time_s for event in events if event.actor == 'scenario'), 0.0)
    log = _without_frames(alarm.run.log)
    if start and alarm.controls:  # many faults restart the operator, and what it prints at each start explains nothing
        usual = {_STAMP.sub('', text) for _, text in start.log}
        log = [(time_s, text) for time_s, text in log if _STAMP.sub('', text) not in usual]
    return Finding(
        id=worst.id,
        severity=worst.severity,
        title=worst.text,
        effects=tuple(further),
        trials=tuple(replace(member.trial, finding=worst.id) for member in group),
        first_difference=sentence,
        causes=tuple(faulted[index] for index in causes),
        log=worst.log or _log(log, since_s, around_s),
        undisturbed=_timeline(control, lacking)[:TIMELINE_MAX],
        faulted=faulted[:TIMELINE_MAX],
        aliases=tuple(sorted({member.effects[0].id for member in group} - {worst.id})),
    )


def _unmatched(events: Sequence[Event], others: Sequence[Sequence[Event]], names: Names) -> list[int]:
    """The positions of the writes that none of the other runs has. Their order does not count."""

    def content(event: Event) -> object:
        return event.actor, event.change, names.general(event.key), frozenset(event.paths)

    available: Counter[object] = Counter()
    for other in others:
        available |= Counter(map(content, other))
    found = []
    for index, event in enumerate(events):
        available[content(event)] -= 1
        is_telling = event.change in {'create', 'delete'} or (event.request and not event.is_routine)
        if is_telling and available[content(event)] < 0:
            found.append(index)
    return found


def _first_difference(
    alarm: Alarm, extra: Sequence[int], lacking: Sequence[Event], names: Names
) -> tuple[str, int | None]:
    """A sentence about the operator's first differing write, and its position if the faulted run has it.

    Writes to the affected field or object come first, because others often differ only by how they are batched.
    """
    events = alarm.run.events
    worst = alarm.effects[0]
    path = worst.mark.rpartition('=')[0]

    def distance(event: Event) -> tuple[bool, bool, bool]:
        return names.general(event.key) != worst.key, path not in event.paths, event.change == 'update'

    candidates: list[tuple[Event, int | None]] = [(events[index], index) for index in extra]
    candidates += [(event, None) for event in lacking]
    candidates = [candidate for candidate in candidates if candidate[0].actor == 'operator']
    if not candidates:
        return '', None
    event, place = min(candidates, key=lambda candidate: distance(candidate[0]))
    write = f'{event.text} ({event.detail})' if event.detail else event.text
    return f'Only the {"undisturbed" if place is None else "faulted"} run has: {write}', place


def _causes(events: Sequence[Event], place: int | None, controls: Sequence[Record]) -> list[int]:
    """The positions of the step, the fault, and the events just before the fault and the differing write."""
    before = events[:place]
    found = [index for index, event in enumerate(before) if event.actor in {'scenario', 'fault'}][:CAUSES_MAX]
    fault = next((index for index in found if events[index].actor == 'fault'), len(before))
    usual = {event.text for control in controls for event in control.events if not event.change}
    own = [index for index, e in enumerate(before) if e.actor == 'operator' and not (e.is_routine or e.text in usual)]
    found += [index for index in own if index < fault][-1:]
    found += [index for index in own if index > fault and not events[index].change][-1:]
    if place is not None:
        found += own[-1:]
        found += [index for index, event in enumerate(before) if event.key == events[place].key][-1:]
    return sorted(set(found))


def _faultless_causes(events: Sequence[Event], place: int | None) -> list[int]:
    """The positions of the steps, of one write, and of the last write that failed."""
    steps = [index for index, event in enumerate(events) if event.actor == 'scenario'][:CAUSES_MAX]
    failed = [index for index, event in enumerate(events) if event.actor == 'operator' and not event.change]
    failed = [index for index in failed if not events[index].text.endswith(' 409')]  # conflicts are everyday events
    return sorted([*steps, *failed[-1:], *([] if place is None else [place])])


def _timeline(events: Sequence[Event], differing: Sequence[int]) -> tuple[Entry, ...]:
    zero_s = next((event.time_s for event in events if event.actor == 'scenario'), events[0].time_s if events else 0)
    return tuple(
        Entry(
            round(event.time_s - zero_s, 3),
            event.actor,
            without_padding(event.text),
            without_padding(event.detail),
            index in differing,
        )
        for index, event in enumerate(events)
    )


def _without_frames(log: Sequence[tuple[float, str]]) -> list[tuple[float, str]]:
    """A log without Go's stack frames. Each has a line for its function, and an indented one for its file."""
    files = {index for index, (_, text) in enumerate(log) if text.startswith('\t') and '.go:' in text}
    return [line for index, line in enumerate(log) if not files & {index, index + 1}]


def _log(log: Sequence[tuple[float, str]], since_s: float, around_s: float | None) -> tuple[str, ...]:
    """The operator's output from one time until shortly after another, or to its end. A repeated line is shown once."""
    lines = [text for time_s, text in log if time_s >= since_s]
    if around_s is not None:
        earlier = len([time_s for time_s, _ in log if since_s <= time_s <= around_s])
        del lines[earlier + LOG_LINES_AFTER :]
    distinct: dict[str, str] = {}
    for line in lines:
        distinct.setdefault(_STAMP.sub('', line), line)
    return tuple(distinct.values())[-LOG_LINES_MAX:]
