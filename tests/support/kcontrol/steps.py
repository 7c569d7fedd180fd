"""Describes a controller's irreversible step: its write, what makes it due, and what takes its reason away."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Literal

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, deleting, finalizers_of, get_path, owner_ref
from tests.support.kcontrol.user import User


@dataclass(frozen=True)
class Change:
    """Something that a user does to an object of `resource`."""

    label: str
    resource: Resource
    make: Callable[[User], Awaitable[object]]


def made(
    r: Resource, name: str, meta: Obj | None = None, *, owner: tuple[Resource, str] | None = None, **body
) -> Change:
    async def make(user: User) -> None:
        owners = [owner_ref(await user.get(*owner), owner[0])] if owner else []
        await user.make(r, name, {'ownerReferences': owners, **(meta or {})}, **body)

    return Change('made', r, make)


def edited(r: Resource, name: str, **patch) -> Change:
    subresource = 'status' if 'status' in patch else None
    return Change('edited', r, lambda user: user.patch(r, name, subresource, **patch))


def deleted(r: Resource, name: str, **options) -> Change:
    return Change('deleted', r, lambda user: user.delete(r, name, **options))


def replaced(r: Resource, name: str, **spec) -> Change:
    """The object is removed at once, and one of the same name and content is created. `spec` holds the differences."""

    async def make(user: User) -> None:
        old = await user.get(r, name)
        await user.force_away(r, name)
        if await user.get(r, name):
            await user.delete(r, name, grace_period_s=0, propagation='Background')
        meta = {key: old['metadata'].get(key) for key in ('labels', 'ownerReferences', 'finalizers')}
        await user.make(r, name, meta, spec=old['spec'] | spec)

    return Change('replaced', r, make)


@dataclass(frozen=True)
class Write:
    """The request that takes a step."""

    verb: str
    resource: Resource
    name: str
    shows: Callable[[Obj | None], object]
    """Whether the object shows that the step was taken. It is None if there is no such object."""
    condition: Literal['version', 'uid', None] = 'version'
    """What the object must still have when the request arrives."""
    subresource: str = ''


def deletion(r: Resource, name: str, condition: Literal['version', 'uid'] = 'version') -> Write:
    return Write('delete', r, name, lambda obj: obj is None or deleting(obj), condition)


def creation(r: Resource, name: str) -> Write:
    return Write('create', r, name, lambda obj: obj is not None, None)


def setting(r: Resource, name: str, path: str, holds: Callable[[object], object] = bool) -> Write:
    """A patch after which the field at `path` has a value that `holds`."""
    subresource = 'status' if path.startswith('status.') else ''
    return Write('patch', r, name, lambda obj: holds(get_path(obj, path)), subresource=subresource)


def letting_go(r: Resource, name: str) -> Write:
    """The removal of an object's only finalizer."""
    return Write('patch', r, name, lambda obj: obj is None or not finalizers_of(obj))


@dataclass(frozen=True)
class Step:
    controller: str
    write: Write
    given: Sequence[Change]
    """What makes the step due."""
    unless: Sequence[Change] = ()
    """Changes of other objects, of which each takes the step's reason away."""
    reads: Sequence[Resource] = ()
    """Further resources whose objects justify the step."""
    needs_addons: bool = False

    @property
    def witnesses(self) -> list[str]:
        """The names of all resources whose objects justify the step."""
        return sorted({r.plural for r in (*self.reads, *(change.resource for change in self.unless))})
