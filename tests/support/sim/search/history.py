"""What truly happened in a run: the store's changes with their authors, and the machines' containers."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from kcore.meta.objects import Obj, deleting, get_path, key_of, name_of, uid_of

USER = 'user'
MANAGER = 'manager'
SERVER = 'server'
"""The authors of changes, beside the nodes. The manager includes the scheduler."""
JUST_BEFORE_S = 0.02
"""How old a confirmed fact may be. It is less than the lag of a watch, so that no cached fact passes for confirmed."""
_NOISE = frozenset({'managedFields', 'lastTransitionTime', 'lastUpdateTime', 'lastHeartbeatTime', 'generation'})
_VALUE_CHARS_MAX = 60
_LINE_CHARS_MAX = 260


@dataclass(frozen=True)
class Change:
    """One committed write. `old` is empty for a creation, and `new` for a removal."""

    plural: str
    old: Obj
    new: Obj
    author: str = USER
    controller: str = ''
    asked_at: float = 0.0
    """When its request reached the API server."""
    at: float = 0.0

    @property
    def obj(self) -> Obj:
        return self.new or self.old

    @property
    def deletes(self) -> bool:
        """Whether it begins the deletion of the object."""
        return is_live(self.old) and not is_live(self.new)

    def sets(self, path: str) -> object:
        """The new value of a field, if that has changed."""
        value = get_path(self.new, path)
        return value if value != get_path(self.old, path) else None

    def __str__(self) -> str:
        what = f'{self.plural}/{name_of(self.obj)} #{uid_of(self.obj)[:4]}'
        who = self.controller or self.author
        if not (self.old and self.new):
            return f'{who} {"creates" if self.new else "removes"} {what}'
        return f'{who} changes {what}: {", ".join(_differences(self.old, self.new))}'[:_LINE_CHARS_MAX]


@dataclass
class Run:
    """One run of a container."""

    pod: Obj
    """The last stored version of its pod when it started."""
    node: str
    agent_since: float
    """When the agent that started it began."""
    address: str = ''
    is_running: Callable[[], bool] = lambda: True

    def __str__(self) -> str:
        return f'{self.node} starts the container of {name_of(self.pod)} #{uid_of(self.pod)[:4]}'


@dataclass
class History:
    changes: dict[str, list[Change]] = field(default_factory=lambda: defaultdict(list))
    """The changes of each resource, by its plural."""
    objects: dict[str, dict[str, Obj]] = field(default_factory=lambda: defaultdict(dict))
    """The present objects of each resource, by key."""
    versions: dict[str, list[Change]] = field(default_factory=lambda: defaultdict(list))
    """The changes of each object, by uid."""
    runs: list[Run] = field(default_factory=list)
    story: list[tuple[float, object]] = field(default_factory=list)
    """All that a reader of a failure needs, with the times."""

    def add(self, change: Change) -> None:
        self.changes[change.plural].append(change)
        self.versions[uid_of(change.obj)].append(change)
        self.objects[change.plural][key_of(change.obj)] = change.new
        if not change.new:
            del self.objects[change.plural][key_of(change.old)]

    def present(self, uid: str) -> Obj:
        """The object with this uid; empty if there is none."""
        return self.versions[uid][-1].new if self.versions[uid] else {}

    def last(self, uid: str) -> Obj:
        """The last version of an object, which may be gone."""
        return self.versions[uid][-1].obj if self.versions[uid] else {}

    def birth(self, obj: Obj) -> Change:
        return self.versions[uid_of(obj)][0]

    def deletion(self, uid: str) -> Change | None:
        return next((change for change in self.versions[uid] if change.deletes), None)

    def is_forced(self, uid: str) -> bool:
        """Whether the user has removed an object, rather than the component that was to finish its deletion."""
        return any(change.author == USER and not change.new for change in self.versions[uid])

    def just_before(self, step: Change, plural: str, key: str) -> list[Obj]:
        """All that a read of a name could have returned just before a step. An empty object stands for none."""
        found: list[Obj] = [{}]
        for change in self.changes[plural]:
            if key_of(change.obj) == key and change.at <= step.at:
                is_older = change.at < step.asked_at - JUST_BEFORE_S
                found = [change.new] if is_older else [*found, change.new]
        return found

    def throughout(self, step: Change, plural: str) -> Iterator[Obj]:
        """The present objects of a resource that every list just before a step would have had."""
        for obj in self.objects[plural].values():
            if self.birth(obj).at < step.asked_at - JUST_BEFORE_S:
                yield obj


def is_live(obj: Obj) -> bool:
    """Whether an object exists and is not terminating."""
    return bool(obj) and not deleting(obj)


def _differences(old: Obj, new: Obj, path: str = '') -> Iterator[str]:
    for name in sorted((old.keys() | new.keys()) - _NOISE):
        before = old.get(name)
        after = new.get(name)
        if before != after and isinstance(before or after, dict):
            yield from _differences(before or {}, after or {}, '' if name == 'metadata' else f'{path}{name}.')
        elif before != after:
            yield f'{path}{name}={_shown(after)}'


def _shown(value: object) -> str:
    if isinstance(value, list):
        value = [item.get('name') or item.get('key') or '…' if isinstance(item, dict) else item for item in value]
    return str(value)[:_VALUE_CHARS_MAX]
