"""Compares a run with its controls, which are undisturbed runs of the same steps.

`masks` has the reason for each rule by which a difference is no finding.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from kcore.counts import counted
from kubeling.finder.judging import health
from kubeling.finder.judging.masks import Mask
from kubeling.finder.judging.names import Names
from kubeling.finder.judging.records import IN_USE, UNDONE, Effect, Item, Key, Record, State
from kubeling.finder.options import FaultKind
from kubeling.finder.results import Severity

DATA = frozenset({'persistentvolumeclaims', 'persistentvolumes', 'namespaces'})
"""The resources whose deletion loses data. That of a Secret does so only if its content does not come back."""
WORK = frozenset({'pods', 'jobs.batch'})
"""The resources of which even a passing object does something twice."""
_PROSE = re.compile(
    r'^status\b.*(history|last_?error|error_?count|(message|reason|duration|elapsed|retries|attempts)\w*$)',
    re.IGNORECASE,
)
ZERO = frozenset({'', '0', 'false'})
_Values = frozenset[str]


class _View:
    """A record by the general names of its objects."""

    def __init__(self, record: Record, names: Names) -> None:
        record = record.without_cron_runs()
        self.before = by_name(record.before, names)
        self.after = by_name(record.after, names)
        self.restless = {(names.general(key), path) for key, path in record.restless}
        self.touched: dict[Key, None] = {}
        self.written: set[Key] = set()
        """The objects that the operator wrote to."""
        self.managed: set[Key] = set()
        """The objects that the operator created or deleted."""
        self.created: Counter[Key] = Counter()
        self.ended: Counter[Key] = Counter()
        """The deletions of objects that existed when the run began."""
        self.taken: Counter[Key] = Counter()
        """Those of the deletions that the scenario made."""
        self.collected: Counter[Key] = Counter()
        """The objects that were created within the run, and that the garbage collector took again."""
        for event in record.events:
            if not event.change:
                continue
            key = names.general(event.key)
            self.touched[key] = None
            if event.actor == 'operator':
                self.written.add(key)
            if event.actor == 'operator' and event.change != 'update':
                self.managed.add(key)
            if event.change == 'create':
                self.created[key] += 1
            elif event.change == 'delete' and event.uid in record.before:
                self.ended[key] += 1
                if event.actor == 'scenario':
                    self.taken[key] += 1
            elif event.change == 'delete' and event.is_collection:
                self.collected[key] += 1

    def count(self, key: Key) -> int:
        return len(self.after.get(key, ()))

    def paths(self, key: Key) -> set[str]:
        return {path for item in self.after.get(key, ()) for path in item.fields}

    def values(self, key: Key, path: str) -> _Values:
        return values_at(self.after.get(key, ()), path)

    def keeps(self, key: Key, path: str) -> bool:
        return key in self.before and values_at(self.before[key], path) == self.values(key, path)


def by_name(state: State, names: Names) -> dict[Key, list[Item]]:
    found: dict[Key, list[Item]] = {}
    for item in state.values():
        found.setdefault(names.general(item.key), []).append(item)
    return found


def values_at(items: Sequence[Item], path: str) -> _Values:
    return frozenset(item.fields[path] for item in items if path in item.fields)


def compare(run: Record, controls: Sequence[Record], names: Names, kind: FaultKind | None = None) -> list[Effect]:
    """The effects that only this run has, worst first. Among equals, a cause comes before its consequences."""
    usual = {problem.id for control in controls for problem in problems_of(control, names)}
    effects = [problem for problem in problems_of(run, names) if problem.id not in usual]
    forbidden = sorted(set(run.forbidden).difference(*(control.forbidden for control in controls)))
    effects += [Effect(Severity.NOTE, 'forbidden', f'the operator may not {request}') for request in forbidden]
    view = _View(run, names)
    others = [_View(control, names) for control in controls if not control.is_cut]
    if others and not run.is_cut:
        written = view.written.union(*(other.written for other in others))
        for key in sorted(others[0].touched | view.touched, key=lambda key: key not in written):
            if key in controls[0].masked:  # Mask.START
                continue
            effects += _existence(key, view, others)
            effects += _lifecycle(key, view, others, kind)
            effects += _content(key, view, others)
            effects += _unobserved(key, view, others)
    # After a fault, unfinished work mostly follows from a difference. And a difference has most lost claims too.
    return sorted(effects, key=lambda effect: (effect.severity.rank, effect.kind in {*UNDONE, IN_USE}))


def problems_of(record: Record, names: Names) -> list[Effect]:
    """What is wrong with a run in itself, worst first."""
    found = {}
    for problem in (*record.problems, *record.flaws):
        general = replace(problem, key=names.general(problem.key))
        found[general.id] = general
    return sorted(found.values(), key=lambda effect: effect.severity.rank)


def is_alarming(effects: Sequence[Effect]) -> bool:
    return any(effect.severity is not Severity.NOTE for effect in effects)


def may_heal(effects: Sequence[Effect]) -> bool:
    """Whether the worst effect is a state, which the operator might still correct."""
    states = {Severity.STUCK, Severity.WRONG_STATE, Severity.LEAK}
    return bool(effects) and (effects[0].severity in states or effects[0].kind == IN_USE)


def unsteady(controls: Sequence[Record], names: Names) -> list[Key]:
    """The objects that the operator creates or deletes, and that exist after only some of these runs."""
    views = [_View(control, names) for control in controls]
    keys = {key for view in views for key in view.managed}  # Mask.BUILT_IN
    return sorted(key for key in keys if len({view.count(key) for view in views}) > 1)


def _existence(key: Key, run: _View, controls: Sequence[_View]) -> Iterator[Effect]:
    if key not in run.touched and any(key not in control.touched for control in controls):
        return
    count = run.count(key)
    least = min(control.count(key) for control in controls)
    most = max(control.count(key) for control in controls)
    if count < least:
        text = f'{key} exists {counted(count, "time")} instead of {least}' if count else f'{key} is missing'
        is_lost = key.resource == 'secrets' and key in run.before
        yield Effect(Severity.LOST_DATA if is_lost else Severity.STUCK, 'missing', text, key)
    elif count > most and key.resource in DATA and key not in run.before:
        yield Effect(Severity.LEAK, 'extra', f'{key} is created needlessly, and stays', key)
    elif count > most:
        text = f'{key} exists {count} times instead of {most}' if most else f'{key} is left behind'
        yield Effect(Severity.LEAK, 'leaked', text, key)


def _lifecycle(key: Key, run: _View, controls: Sequence[_View], kind: FaultKind | None) -> Iterator[Effect]:
    severity = Severity.CHURN if key in run.written else Severity.NOTE  # Mask.BUILT_IN
    # A step that deletes "one of the pods" may take another one after a fault, which the operator then has to replace.
    by_the_step = max(run.taken[key] - max(control.taken[key] for control in controls), 0)
    most = max(control.created[key] for control in controls) + by_the_step
    if run.ended[key] > max(control.ended[key] for control in controls) + by_the_step:
        text = f'{key} is deleted while it is still wanted'
        yield Effect(Severity.LOST_DATA if key.resource in DATA else severity, 'deleted', text, key)
    elif run.created[key] > most and run.count(key) <= max(control.count(key) for control in controls):
        # Mask.PASSING: an operator with a stale cache cannot know that a child is no longer wanted.
        # Nor can it know that the owner is deleted, so it restores each child that the garbage collector takes.
        is_unavoidable = not most or run.created[key] - run.collected[key] <= most
        is_stale = kind in {FaultKind.PAST, FaultKind.LAG, FaultKind.MISSED_STATE} and is_unavoidable
        is_harmless = not run.count(key) and key.resource not in WORK
        text = f'{key} is created {counted(run.created[key], "time")} instead of {most}'
        yield Effect(Severity.NOTE if is_stale or is_harmless else severity, 'recreated', text, key)


def _unobserved(key: Key, run: _View, controls: Sequence[_View]) -> Iterator[Effect]:
    """The effect that the operator has not confirmed an object's generation, as it has in all controls."""
    usual = {item.observed for control in controls for item in control.after.get(key, ())}
    if usual == {'current'} and any(item.observed != 'current' for item in run.after.get(key, ())):
        yield health.behind(key)


def _content(key: Key, run: _View, all_controls: Sequence[_View]) -> Iterator[Effect]:
    controls = [control for control in all_controls if control.count(key)]
    if not controls or not run.count(key):
        return
    known = [control.paths(key) for control in controls]
    steady = set.intersection(*known)
    varying = {shape(path) for path in set.union(*known) - steady}
    for path in sorted(steady | run.paths(key), key=_telling_first):
        if any((key, path) in view.restless for view in (run, *controls)):  # Mask.RESTLESS
            continue
        if path not in steady and shape(path) in varying:  # Mask.RANDOM
            continue
        effect = _field(key, path, run, controls)
        if effect:
            yield effect


def shape(path: str) -> str:
    """A path without the keys of its lists and maps, which may be random."""
    return re.sub(r'\[.*?\]', '[]', path)


def _telling_first(path: str) -> tuple[bool, bool, int, str]:
    is_summary = path.lower().endswith(('phase', 'state', 'status'))
    return path.startswith('metadata'), not is_summary, path.count('.'), path


def _field(key: Key, path: str, run: _View, controls: Sequence[_View]) -> Effect | None:
    """The effect of the fault on one field of an object; None if the field shows none."""
    found = run.values(key, path)
    expected = {control.values(key, path) for control in controls}
    if found in expected:
        return None
    kept = [control.keeps(key, path) for control in controls]
    if run.keeps(key, path) and any(kept):
        # Mask.EARLIER: neither side changed the field. It differed before this step, as a generated password does.
        return None
    wanted = controls[0].values(key, path)
    if key.resource == 'secrets' and path.startswith('data') and wanted and all(kept):
        return Effect(Severity.LOST_DATA, 'overwritten', f'{path} of {key} is replaced', key)
    if found and len(expected) > 1:
        # Mask.RANDOM: the controls disagree among themselves. Only its absence could be wrong.
        return None
    if not (found and wanted) and found | wanted <= ZERO:
        # Mask.ZERO: one side lacks the field, and the other has its zero value.
        return None
    text = f'{path} of {key} is {shown(found)} instead of {shown(wanted)}'
    mask = _trace_mask(path, found, wanted, is_superseded=bool(run.values(key, health.superseded_path(path))))
    if mask:
        return Effect(Severity.NOTE, 'trace', f'{text} (rule {mask.label})', key)
    # A word in a status, such as a phase, tells two bugs apart. A number would split one bug into many findings.
    word = shown(found) if path.startswith('status') and shown(found).isalpha() else ''
    return Effect(Severity.WRONG_STATE, 'wrong', text, key, f'{path}={word}')


def _trace_mask(path: str, found: _Values, wanted: _Values, *, is_superseded: bool) -> Mask | None:
    """The rule by which a difference is only the trace of a fault that the operator has overcome."""
    if path.startswith('metadata.annotations'):
        return Mask.ANNOTATION
    if not health.is_condition(path):
        is_of_condition = path.startswith('status') and 'conditions[' in path
        return Mask.PROSE if is_of_condition or _PROSE.search(path) else None
    if found and wanted:
        return None
    if not found:
        return Mask.HARMLESS_CONDITION if wanted == {'False'} else None
    if is_superseded:
        return Mask.PAST_ERROR
    return None if any(health.is_bad(path, value) for value in found) else Mask.HARMLESS_CONDITION


def shown(values: _Values) -> str:
    return ' and '.join(value or 'empty' for value in sorted(values)) or 'unset'
