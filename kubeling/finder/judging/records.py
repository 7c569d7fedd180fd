"""The record of a run: the objects before and after it, and what happened in between."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from kapi.registry.metadata import GENERATED_BASE_CHARS_MAX
from kubeling.finder.judging.fields import Fields, digest
from kubeling.finder.model import short
from kubeling.finder.results import Severity

RETRY_S = 2.0
"""What the operator does this long after the last change is a retry, and no reaction."""
Actor = Literal['operator', 'scenario', 'cluster', 'fault']
LASTING = frozenset({'behind', 'unstartable'})
"""The kinds of flaws that describe a state. The record of each later step has them again, until they are mended."""
UNDONE = LASTING | {'refused'}
"""The kinds of flaws that are unfinished work. A wrong sample causes them too."""
IN_USE = 'in-use'
"""The kind of flaw that a needed claim is deleted. It is none if the operator soon takes the claim's user away."""


class Key(NamedTuple):
    """The name of an object, with `*` for its generated parts. Several objects may share one."""

    resource: str = ''
    namespace: str = ''
    name: str = ''

    def __str__(self) -> str:
        return f'{short(self.resource)}/{self.name}'.rstrip('/')

    def beside(self, samples: Sequence[Key]) -> str:
        """Its text, with its namespace if no sample is there. A copy often has the name of its original."""
        is_elsewhere = self.namespace and all(sample.namespace != self.namespace for sample in samples)
        return f'{self} in the namespace {self.namespace}' if is_elsewhere else str(self)


NO_KEY = Key()


@dataclass(frozen=True, slots=True)
class Item:
    """One object, with only those fields that the operator or the scenario wrote."""

    key: Key
    creator: Actor
    fields: Fields
    owners: tuple[str, ...] = ()
    """The uids of its owners."""
    held_by: tuple[str, ...] = ()
    """Its finalizers, if it is being deleted."""
    observed: Literal['current', 'behind', ''] = ''
    """How its `observedGeneration` compares with its generation. It is empty if it has none."""
    is_unready: bool = False
    """Whether it is a pod that is neither ready nor finished."""


State = dict[str, Item]
"""The objects by their uids."""


@dataclass(frozen=True, slots=True)
class Event:
    """A stored change, a refused write of the operator, or a fault."""

    time_s: float
    """The cluster's time, in seconds since the epoch."""
    actor: Actor
    text: str
    detail: str = ''
    key: Key = NO_KEY
    change: Literal['create', 'update', 'delete', ''] = ''
    """What happened to the object. `delete` is the beginning of its deletion, and all that follows is an update."""
    uid: str = ''
    request: tuple[str, str] | None = None
    """The verb and the RBAC resource, on the first change of each request of the operator."""
    paths: tuple[str, ...] = ()
    revision: int = 0
    is_routine: bool = False
    """Whether the write only repeats itself, as a heartbeat does."""
    is_collection: bool = False
    """Whether the garbage collector made the write."""


@dataclass(frozen=True, slots=True)
class Effect:
    """One way in which a run went wrong."""

    severity: Severity
    kind: str
    text: str
    key: Key = NO_KEY
    mark: str = ''
    """What tells it from other effects of this kind on the same object."""
    log: tuple[str, ...] = ()
    """For a panic or an exit, the output that shows its cause."""

    def __str__(self) -> str:
        return f'{self.severity}: {self.text}'

    @property
    def id(self) -> str:
        """The name of its group. Numbered objects share a group, and so do all notes of one kind."""
        if self.severity is Severity.NOTE:
            return f'note-{self.kind}'
        name = re.sub(r'\b\d+\b', '0', self.key.name)
        parts = self.kind, short(self.key.resource), digest(f'{self.key.resource}/{name}/{self.mark}')
        return '-'.join(filter(None, parts))


@dataclass(frozen=True, slots=True)
class Stall:
    """Why a pod is not ready when nothing changes any more, if its script is not the cause."""

    key: Key
    text: str
    """Sentences with the pod, the cause and the remedy."""
    is_accepted: bool = False
    """Whether the user has said that this pod need not become ready."""


@dataclass(frozen=True, slots=True)
class Record:
    """What was seen of one or several steps."""

    before: State
    after: State
    events: tuple[Event, ...] = ()
    problems: tuple[Effect, ...] = ()
    """What is wrong without any comparison, such as an exit of the operator."""
    restless: tuple[tuple[Key, str], ...] = ()
    """The fields that still changed at the end."""
    log: tuple[tuple[float, str], ...] = ()
    dials: tuple[tuple[float, str], ...] = ()
    """The operator's attempts to reach a pod or a Service, with their times."""
    forbidden: tuple[str, ...] = ()
    """Its requests that RBAC refused, such as `create secrets`."""
    is_cut: bool = False
    """Whether the run was ended before it settled."""
    masked: frozenset[Key] = frozenset()
    """In a control, the objects that are not compared."""
    flaws: tuple[Effect, ...] = ()
    """Further problems, which do not hinder later steps: a caught panic, and work that is left undone."""
    warnings: tuple[str, ...] = ()
    """The warnings of the API server to the operator."""
    stalls: tuple[Stall, ...] = ()

    def without_cron_runs(self) -> Record:
        """The record without the Jobs that the CronJob controller has made, and without their pods and claims.

        Mask.BUILT_IN: which of them exist depends only on the time of day.
        """
        items = (*self.before.values(), *self.after.values())
        made = {item.key for item in items if item.creator == 'cluster'}
        made |= {event.key for event in self.events if event.actor == 'cluster' and event.change == 'create'}
        runs = _cron_runs(made)
        if not runs:
            return self
        return replace(
            self,
            before={uid: item for uid, item in self.before.items() if item.key not in runs},
            after={uid: item for uid, item in self.after.items() if item.key not in runs},
            events=tuple(event for event in self.events if event.key not in runs),
        )

    @property
    def unready(self) -> set[Key]:
        return unready_in(self.after)

    @property
    def creates(self) -> bool:
        """Whether the scenario creates an object."""
        return any(event.actor == 'scenario' and event.change == 'create' for event in self.events)

    @property
    def loses_pods(self) -> bool:
        return pods_in(self.after) < pods_in(self.before)

    @property
    def finishes_pods(self) -> bool:
        """Whether a pod ran to its end."""
        return any(e.key.resource == 'pods' and e.actor == 'cluster' and '→ Succeeded' in e.detail for e in self.events)

    @property
    def children(self) -> list[Key]:
        """The objects that the operator has created, and that stay."""
        return [item.key for uid, item in self.after.items() if item.creator == 'operator' and uid not in self.before]

    @property
    def keeps_failing(self) -> bool:
        """Whether the operator still logged errors when nothing changed any more."""
        rest_s = self._rest_s
        return any(time_s > rest_s and 'error' in text.lower() for time_s, text in self.log)

    @property
    def logs_errors(self) -> bool:
        return any('error' in text.lower() for _, text in self.log)

    @property
    def _rest_s(self) -> float:
        return max((e.time_s for e in self.events if e.change and not e.is_routine), default=0.0) + RETRY_S

    @property
    def writes(self) -> list[Event]:
        """The operator's writes that changed something."""
        return [event for event in self.events if event.request and not event.is_routine]

    @property
    def awaited(self) -> str:
        """The pod or Service that the operator still tried to reach when nothing changed any more."""
        rest_s = self._rest_s
        return next((address for time_s, address in self.dials if time_s > rest_s), '')

    @property
    def reactions(self) -> list[Event]:
        """The operator's writes to any object but those that the step wrote to."""
        given = {event.uid for event in self.events if event.actor == 'scenario'}
        return [write for write in self.writes if write.uid not in given]

    @property
    def has_reaction(self) -> bool:
        return bool(self.reactions)


def pods_in(state: State) -> int:
    return len(_pods(state))


def unready_in(state: State) -> set[Key]:
    return {pod.key for pod in _pods(state) if pod.is_unready}


def _pods(state: State) -> list[Item]:
    """The pods, without those of CronJobs, which start and end at any time."""
    runs = _cron_runs({item.key for item in state.values() if item.creator == 'cluster'})
    return [item for item in state.values() if item.key.resource == 'pods' and item.key not in runs]


def _cron_runs(made: set[Key]) -> set[Key]:
    """Of the objects that built-in controllers have made, the Jobs, and the pods and claims that are named after them.

    Only the CronJob controller makes Jobs. The name links a pod to its Job, since an event has no owners.
    """
    jobs = {(key.namespace, key.name[:GENERATED_BASE_CHARS_MAX]) for key in made if key.resource == 'jobs.batch'}
    return {key for key in made for namespace, stem in jobs if key.namespace == namespace and key.name.startswith(stem)}


def joined(records: Sequence[Record]) -> Record:
    """The records of consecutive steps as one."""
    return replace(
        records[-1],
        before=records[0].before,
        events=tuple(event for record in records for event in record.events),
        problems=tuple(problem for record in records for problem in record.problems),
        flaws=(*(f for record in records[:-1] for f in record.flaws if f.kind not in LASTING), *records[-1].flaws),
        log=tuple(line for record in records for line in record.log),
        dials=tuple(dial for record in records for dial in record.dials),
        forbidden=tuple(request for record in records for request in record.forbidden),
    )
