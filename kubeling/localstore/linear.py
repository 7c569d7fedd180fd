"""Is there one order of all operations that explains every answer? A checker after Wing & Gong, and Lowe.

Operations are tried in every order that respects real time (one that ended before another began comes first), against
a model that either accepts an operation and its answer in a state, giving the next state, or does not. Configurations
already seen (which operations are done, in which state) are not tried again. An operation of unknown outcome may come
at any moment after it began, or never. Sources: Wing & Gong 1993; Lowe, *Testing for linearizability*, 2017; porcupine.

Each write must also make exactly the changes that the store has reported for its revision, so a state is little more
than a revision. Every answer carries the revision it is true at, which leaves the search little to guess.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from kstore.errors import LeaseNotFound, StoreError
from kstore.model import RangeReply, TxnReply
from kubeling.localstore.history import NEVER, READS, Operation, brief
from kubeling.localstore.model import FIRST_REVISION, Changes, Model, Versions

CONFIGURATIONS_MAX = 200_000
"""Configurations with several choices after which a search is given up as undecided."""


class NotLinearizable(AssertionError):
    """No order of the recorded calls explains their results. The message names a call that does not fit."""


class Undecided(StoreError):
    """The search was too large: the history says nothing."""


class State(NamedTuple):
    revision: int = FIRST_REVISION
    ended: frozenset[int] = frozenset()
    """Leases that are gone."""


def check(
    operations: Sequence[Operation], versions: Versions, is_foreign: Callable[[int], bool] = lambda _: False
) -> None:
    """Search for an order of the operations that explains every answer. Raises NotLinearizable, Undecided.

    is_foreign: whether a revision may have been made by something other than these operations.
    """
    answered = []
    unanswered = []
    unordered = []
    for op in sorted(operations, key=lambda op: op.call):
        if op.end == NEVER:
            if op.kind not in (*READS, 'lease_revoke'):
                unanswered.append(op)
        elif isinstance(op.result, Exception) and not isinstance(op.result, LeaseNotFound):
            continue  # it did nothing, and its answer says nothing about the state
        elif op.options.get('serializable') or op.options.get('revision', 0) > 0:  # it may come from any member
            unordered.append(op)
        else:
            answered.append(op)
    for op in sorted(unordered, key=lambda op: max(op.options.get('revision', 0), 0) or _told(op) or 0):
        if mistake := _mistake_by_itself(op, versions):
            raise NotLinearizable(mistake)
    _Search(answered, unanswered, versions, is_foreign).run()


def step(state: State, op: Operation, versions: Versions) -> State | None:
    """The state after `op`, given its answer; None if that answer is impossible in `state`."""
    if op.kind == 'end':
        lease, revision = op.arguments
        after = _changed(state, versions.end_of(lease, state.revision), versions)
        return State(revision, state.ended | {lease}) if after and after.revision == revision else None
    if op.kind == 'lease_revoke':
        return state if op.arguments[0] in state.ended else None
    if isinstance(op.result, LeaseNotFound):
        return state if op.options['lease'] in state.ended else None
    model, expected = _run(op, versions, state.revision)
    if model.leases & state.ended or (op.end != NEVER and not _agrees(op, expected)):
        return None
    return _changed(state, model.changes, versions)


def _run(op: Operation, versions: Versions, revision: int) -> tuple[Model, Any]:
    model = Model(versions, revision)
    return model, getattr(model, op.kind)(*op.arguments, **op.options)


def _changed(state: State, changes: Changes, versions: Versions) -> State | None:
    if not changes:
        return state
    return State(state.revision + 1, state.ended) if versions.changes.get(state.revision + 1) == changes else None


def _agrees(op: Operation, expected: Any) -> bool:
    result = op.result
    if isinstance(result, TxnReply) and not result.results:  # our clients of etcd's protocol leave them out
        expected = replace(expected, results=[])
    elif isinstance(result, RangeReply) and op.options.get('sort') and 0 < len(result.kvs) < len(expected.kvs):
        expected = replace(expected, more=True, kvs=expected.kvs[: len(result.kvs)])  # it did not fit into a frame
    return bool(result == expected)


def _told(op: Operation) -> int | None:
    """The revision that an answer names. Those about leases and holders name none."""
    revision: int | None = op.result if op.kind == 'revision' else getattr(op.result, 'revision', None)
    return revision


class _Choice(NamedTuple):
    after: State
    answered: int = 0
    """The number of the answered operation that is taken, if one is."""
    unanswered: int = 0
    """The bit of the unanswered operation that is taken, if one is."""


class _Search:
    """Depth first, without recursion. The answered operations are numbered from 1 by the moment they began."""

    def __init__(
        self,
        answered: Sequence[Operation],
        unanswered: Sequence[Operation],
        versions: Versions,
        is_foreign: Callable[[int], bool],
    ) -> None:
        self._ops = dict(enumerate(answered, 1))
        self._unanswered = unanswered
        self._versions = versions
        self._is_foreign = is_foreign
        self._next = [*range(1, len(answered) + 1), 0]
        self._previous = [len(answered), *range(len(answered))]
        """The operations that are not done, as a ring through 0."""
        self._used = 0
        """A bit for each unanswered operation that is done."""

    def run(self) -> None:
        seen: set[tuple[State, tuple[int, ...], int]] = set()
        path: list[tuple[_Choice, list[_Choice]]] = []
        """Each step so far, with the choices that are left in its place."""
        state = State()
        longest = -1
        failure = NotLinearizable()
        while self._next[0]:
            candidates, bound = self._candidates()
            choices = self._choices(state, candidates, bound)
            if len(choices) > 1:
                configuration = (state, candidates, self._used)  # the candidates tell which others are done
                if configuration in seen:
                    choices = []
                seen.add(configuration)
                if len(seen) > CONFIGURATIONS_MAX:
                    raise Undecided(f'{len(self._unanswered)} writes without a response have too many orders to check')
            elif not choices and len(path) > longest:
                longest = len(path)
                failure = self._failure(state, candidates)
            while not choices:
                if not path:
                    raise failure
                taken, choices = path.pop()
                self._undo(taken)
            taken = choices.pop(0)
            self._do(taken)
            path.append((taken, choices))
            state = taken.after

    def _do(self, choice: _Choice) -> None:
        self._used ^= choice.unanswered
        if n := choice.answered:
            self._next[self._previous[n]] = self._next[n]
            self._previous[self._next[n]] = self._previous[n]

    def _undo(self, choice: _Choice) -> None:
        self._used ^= choice.unanswered
        if n := choice.answered:
            self._next[self._previous[n]] = self._previous[self._next[n]] = n

    def _undone(self) -> Iterator[int]:
        n = 0
        while n := self._next[n]:
            yield n

    def _candidates(self) -> tuple[tuple[int, ...], int]:
        """The operations that may come next, which began before any undone one ended; and the first such end."""
        found = []
        bound = NEVER
        for n in self._undone():
            op = self._ops[n]
            if op.call > bound:
                break
            found.append(n)
            bound = min(bound, op.end)
        return tuple(found), bound

    def _choices(self, state: State, candidates: Sequence[int], bound: int) -> list[_Choice]:
        """The steps that are worth trying. An operation that fits and changes nothing can never come too early."""
        choices = []
        for n in candidates:
            op = self._ops[n]
            told = _told(op)
            if told is not None and told > state.revision + 1:
                continue
            after = step(state, op, self._versions)
            if after == state:
                return [_Choice(state, answered=n)]
            if after is not None:
                choices.append(_Choice(after, answered=n))
            elif told is not None and told <= state.revision:
                return []
        is_claimed = any(self._ops[choice.answered].kind != 'end' for choice in choices)
        return choices if is_claimed else [*choices, *self._unclaimed(state, bound)]

    def _unclaimed(self, state: State, bound: int) -> Iterator[_Choice]:
        """The ways to a next revision that no answer names."""
        if state.revision >= self._versions.revision:
            return
        if self._is_foreign(state.revision + 1):
            yield _Choice(State(state.revision + 1, state.ended))
            return
        tried = []
        for n, op in enumerate(self._unanswered):
            request = (op.kind, op.arguments, op.options)
            if op.call < bound and not self._used >> n & 1 and request not in tried:
                after = step(state, op, self._versions)
                if after is not None and after != state:
                    tried.append(request)  # equal calls can stand for each other
                    yield _Choice(after, unanswered=1 << n)

    def _failure(self, state: State, candidates: Sequence[int]) -> NotLinearizable:
        """Say why no step is possible."""
        revision = state.revision + 1
        is_at_end = revision not in self._versions.changes
        for op in map(self._ops.__getitem__, self._undone()):
            told = _told(op)
            is_due = told is not None and (told <= revision or is_at_end)
            if is_due and (mistake := _mistake_by_itself(op, self._versions) or self._mistake_of_order(op, told or 0)):
                return NotLinearizable(mistake)
        waiting = [self._ops[n] for n in candidates]
        first = min(waiting, key=lambda op: op.end)
        if first.kind == 'holder':
            return NotLinearizable(f'a second holder:\n  {first}\nbut that key was never the oldest during the call')
        is_late = any((_told(op) or NEVER) <= state.revision for op in waiting)
        lacks_lease = any(_told(op) and step(State(state.revision), op, self._versions) for op in waiting)
        if is_at_end or is_late or lacks_lease:
            listed = '\n  '.join(map(str, waiting[:6]))
            return NotLinearizable(f'after revision {state.revision}, none of these calls can come next:\n  {listed}')
        changes = brief(self._versions.changes[revision])
        return NotLinearizable(f'no recorded call explains revision {revision}, which has the changes {changes}')

    def _mistake_of_order(self, op: Operation, told: int) -> str:
        """Name a call that was answered before this one began, and yet comes after it by its revision."""
        is_write = step(State(told), op, self._versions) != State(told)
        for earlier in self._ops.values():
            if earlier.end < op.call and (_told(earlier) or 0) >= (told if is_write else told + 1):
                what = 'a write went back in time' if is_write else 'a stale read, or a lost write'
                return f'{what}:\n  {op}\nbegan after this call had returned:\n  {earlier}'
        return ''


def _mistake_by_itself(op: Operation, versions: Versions) -> str:
    """Why an answer does not fit the revision that it names; empty if it does."""
    told = _told(op) or 0
    as_write, reply = _run(op, versions, told - 1)
    if as_write.changes and _agrees(op, reply):
        changes = versions.changes.get(told)
        if changes == as_write.changes:
            return ''
        instead = f'has the changes {brief(changes)}' if changes else 'does not exist'
        return f'a lost write:\n  {op}\nwas acknowledged, but revision {told} of the store {instead}'
    if not FIRST_REVISION <= told <= versions.revision:
        return f'a wrong result:\n  {op}\nnames a revision that the store does not have'
    _, reply = _run(op, versions, told)
    if _agrees(op, reply):
        return ''
    return f'a wrong result:\n  {op}\nbut by the changes up to revision {told}, it would be\n  {brief(reply)}'
