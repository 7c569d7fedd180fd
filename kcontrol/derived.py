"""What a controller derives from all objects of a resource, and keeps current change by change."""

from __future__ import annotations

from typing import Protocol, TypeVar, cast

from kcontrol.controller import Ctx
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


class Follower(Protocol):
    def changed(self, old: Obj | None, new: Obj | None) -> None: ...


F = TypeVar('F', bound=Follower)


def derived(c: Ctx, r: Resource, kind: type[F]) -> F:
    """The controller's one instance of `kind`, which has heard of every cached object of `r`."""
    name = kind.__qualname__
    if name not in c.state:
        c.state[name] = follower = kind()
        c.informer(r).on_change(follower.changed)
    return cast('F', c.state[name])
