"""Lets a controller keep an index or a sum over all objects of a resource, updated at each change."""

from typing import Protocol, cast

from kcontrol.controller import Ctx
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


class Follower(Protocol):
    def changed(self, old: Obj | None, new: Obj | None) -> None: ...


def derived_index[F: Follower](c: Ctx, r: Resource, kind: type[F]) -> F:
    """The controller's single instance of the class `kind`. It is fed every cached object of `r`, and every change."""
    name = kind.__qualname__
    if name not in c.state:
        c.state[name] = follower = kind()
        c.informer(r).on_change(follower.changed)
    return cast('F', c.state[name])
