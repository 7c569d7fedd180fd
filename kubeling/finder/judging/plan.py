"""Plans the faults, in the order in which they are likely to find something new."""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from enum import IntEnum
from fnmatch import fnmatchcase
from http import HTTPStatus
from typing import NamedTuple

from kubeling.finder.judging.baseline import Baseline
from kubeling.finder.judging.names import Names
from kubeling.finder.judging.records import Event, Record
from kubeling.finder.model import Fault, Moment, RunPlan, WriteName, short
from kubeling.finder.options import FaultKind

LAG_S = 20.0
OUTAGE_S = 30.0
ALIKE_MAX = 2
"""How many writes of one step get faults if they change the same fields of the same object."""
TIMINGS = {
    'pods that start and stop at once': {'start-delay': '0', 'stop-for': '0'},
    'pods that take 40s to start and 25s to stop': {'start-delay': '40', 'stop-for': '25'},
}


class _Rank(IntEnum):
    """How soon a fault is tried. The order matters, because a search often ends with its budget."""

    FIRST = 0
    """The faults that most often do lasting harm: a crash between two writes, a restart, a stale view of a deletion."""
    EARLY = 1
    """Changes of timing. A step has few of them, and each concerns all of its writes."""
    LATE = 2
    """Failed writes, which most frameworks retry by themselves, and milder forms of the faults above."""
    LAST = 3
    """Further status codes for a write that has already failed with 500. Most operators treat them all alike."""


RANKS_PER_REPEAT = 2
"""How far a fault falls back each time that an earlier step had it. A repeated crash thus ranks with a first error."""
REPEATS_COUNTED = 2
"""After this many repeats, a further one is no less likely to find something, and falls back no further."""


class _Candidate(NamedTuple):
    rank: int
    """A `_Rank`, plus what the fault has fallen back for repeats. Lower ranks are tried first."""
    plan: RunPlan


def plan_faults(baseline: Baseline, watched: Collection[str], kinds: Collection[FaultKind]) -> list[RunPlan]:
    """All faults of these kinds. Within a rank the steps take turns, and a repeated fault comes late.

    A step that repeats an earlier one gets only its restarts again.
    """
    ordered = []
    repeats: Counter[str] = Counter()
    for step, record in enumerate(baseline.runs[0]):
        turns: Counter[int] = Counter()
        is_repeated = any(earlier.actions == baseline.steps[step].actions for earlier in baseline.steps[:step])
        for rank, plan in (*_of_writes(step, record, baseline.names), *_of_step(step, baseline, watched)):
            assert plan.fault is not None
            if is_repeated and repeats[plan.fault.text] and not _is_plain_restart(plan.fault):
                continue
            final = rank + min(repeats[plan.fault.text], REPEATS_COUNTED) * RANKS_PER_REPEAT
            # Within a rank, the first fault of every step comes before the second of any.
            ordered.append(((final, turns[final]), plan))
            repeats[plan.fault.text] += 1
            turns[final] += 1
    return [plan for _, plan in sorted(ordered, key=lambda entry: entry[0]) if plan.kind in kinds]


def plan_undisturbed(baseline: Baseline, count: int) -> list[RunPlan]:
    steps = (number % len(baseline.steps) for number in range(count))
    return [RunPlan(step, (step,)) for step in steps]


def named_writes(record: Record, names: Names) -> Iterator[tuple[WriteName, Event]]:
    """The operator's writes, each with the name by which a fault rule finds it."""
    earlier: list[Event] = []
    for event in record.events:
        if event.request is None:
            continue
        earlier.append(event)
        key = names.general(event.key)
        alike = [e.key for e in earlier if e.request == event.request]
        count = len([k for k in alike if fnmatchcase(k.name, key.name) and fnmatchcase(k.namespace, key.namespace)])
        if not event.is_routine:
            yield WriteName(*event.request, key.namespace, key.name, count), event


def revision_of(moment: Moment, records: Sequence[Record], names: Names) -> int:
    """The store's revision at a moment of a run; 0 if the run has no such moment."""
    record = records[moment.step]
    if isinstance(moment.place, WriteName):
        return next((event.revision - 1 for name, event in named_writes(record, names) if name == moment.place), 0)
    return max((e.revision for e in record.events if moment.place == 'settled' or e.actor == 'scenario'), default=0)


def _is_plain_restart(fault: Fault) -> bool:
    return fault.kind in {FaultKind.CRASH, FaultKind.REST, FaultKind.PAST} and not fault.down_s


def _of_writes(step: int, record: Record, names: Names) -> Iterator[_Candidate]:
    alike: Counter[object] = Counter()
    moves_until_s = max((event.time_s for event in record.events if event.actor == 'cluster'), default=0.0)
    for number, (write, event) in enumerate(named_writes(record, names)):
        content = write.verb, write.resource, write.name, event.paths
        alike[content] += 1
        is_last = event is record.writes[-1]
        if alike[content] > ALIKE_MAX and not is_last:
            continue
        faults = [
            (_Rank.FIRST, Fault(FaultKind.CRASH, f'a crash after {write}', write)),
            (_Rank.LATE, Fault(FaultKind.LOST_ANSWER, f'a lost answer to {write}', write, HTTPStatus.GATEWAY_TIMEOUT)),
            (
                _Rank.LATE,
                Fault(FaultKind.REFUSAL, f'an error 500 instead of {write}', write, HTTPStatus.INTERNAL_SERVER_ERROR),
            ),
        ]
        # A late restart differs from a prompt one only if work is left, and the cluster moves on in the meantime.
        is_unfinished = event.change == 'delete' or record.writes[-1].time_s > event.time_s + 1
        if is_unfinished and moves_until_s > event.time_s + 1:
            text = f'a crash after {write}, with a restart {OUTAGE_S:g}s later'
            faults.append((_Rank.LATE, Fault(FaultKind.CRASH, text, write, down_s=OUTAGE_S)))
        if write.verb == 'update':
            faults.append((_Rank.LAST, Fault(FaultKind.REFUSAL, f'a conflict at {write}', write, HTTPStatus.CONFLICT)))
        if not number:  # a client treats all 429s alike
            text = f'an error 429 instead of {write}'
            faults.append((_Rank.LAST, Fault(FaultKind.REFUSAL, text, write, HTTPStatus.TOO_MANY_REQUESTS)))
        # Creations and deletions come first. Updates of one object are much alike, so each falls back by a rank.
        delay = min(write.occurrence, REPEATS_COUNTED) if event.change == 'update' else 0
        for rank, fault in faults:
            is_final = is_last and fault.status == HTTPStatus.INTERNAL_SERVER_ERROR  # no later event may repair it
            yield _Candidate(_Rank.FIRST if is_final else rank + delay, RunPlan(step, (step,), fault))


def _of_step(step: int, baseline: Baseline, watched: Collection[str]) -> Iterator[_Candidate]:
    record = baseline.runs[0][step]
    following = (step + 1,) if step + 1 < len(baseline.steps) else ()
    yield _Candidate(_Rank.FIRST, RunPlan(step + 1, following, Fault(FaultKind.REST, 'a restart at rest')))
    for rank, moment, text in _moments(step, baseline):
        fault = Fault(FaultKind.PAST, f'a restart with a stale view from {text}', moment=moment)
        yield _Candidate(rank, RunPlan(step + 1, (), fault))
    changed = dict.fromkeys(short(event.key.resource) for event in record.events if event.change)
    last = max((write.revision for write in record.writes), default=0)
    heeded = {short(event.key.resource) for event in record.events if event.revision <= last}
    for resource in changed:
        if resource in watched and resource in heeded:
            fault = Fault(FaultKind.LAG, f'events of {resource} that come {LAG_S:g}s late', resource=resource)
            yield _Candidate(_Rank.EARLY, RunPlan(step, (step,), fault))
    for text, script in TIMINGS.items() if 'pods' in changed else ():
        yield _Candidate(_Rank.EARLY, RunPlan(step, (step,), Fault(FaultKind.POD_TIMING, text, pods=script)))
    if following and _is_overtaken(step, baseline):
        fault = Fault(FaultKind.MISSED_STATE, f'watches that miss "{baseline.steps[step].title}"')
        yield _Candidate(_Rank.EARLY, RunPlan(step, (step, *following), fault))


def _moments(step: int, baseline: Baseline) -> Iterator[tuple[_Rank, Moment, str]]:
    """The stale views that an operator may get after a step. The worst are those in which it deleted something."""
    if not step:
        return
    earlier = step - 1
    title = baseline.steps[earlier].title
    writes = named_writes(baseline.runs[0][earlier], baseline.names)
    deletions = {name.resource: name for name, event in writes if event.change == 'delete'}
    yield _Rank.FIRST if deletions else _Rank.LATE, Moment(earlier, 'begun'), f'the beginning of "{title}"'
    for name in deletions.values():
        yield _Rank.FIRST, Moment(earlier, name), f'before {name} in "{title}"'
    yield _Rank.EARLY, Moment(earlier, 'settled'), f'the end of "{title}"'


def _is_overtaken(step: int, baseline: Baseline) -> bool:
    """Whether the next step changes the same object, and needs neither this step nor the operator for that."""
    first, second = baseline.runs[0][step : step + 2]
    ours, theirs = ({e.key: e for e in record.events if e.actor == 'scenario'} for record in (first, second))
    finalized = {write.key for write in first.writes if write.uid not in first.after}
    created = {key for key, event in ours.items() if event.change == 'create'}
    is_partial = any(action.verb in {'patch', 'merge'} for action in baseline.steps[step + 1].actions)
    shared = ours.keys() & theirs.keys()
    return bool(shared) and not shared & finalized and not (is_partial and shared & created)
