"""Watches of the ConfigMaps and Secrets that pods mount, one for each object: the Node authorizer opens no others.

A watch reports only that an object has changed; each pod then reads the content. Pods share one watch, which ends with
the last of them. Source: pkg/kubelet/util/manager/watch_based_manager.go.
"""

import asyncio
from collections.abc import Callable
from typing import NoReturn

from kclient.api import Client
from kclient.informer import Informer
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kcore.tasks import start_restarting

WATCHES_MAX = 64
"""Most watches at once; without HTTP/2 each takes a connection. Further objects are polled until a watch is free."""

Ref = tuple[Resource, str, str]
"""An object's resource, namespace and name. Without a name, it is all objects of the resource."""
OnChange = Callable[[Ref, str], None]
"""Called with the resourceVersion that an object has now; also with the one it had when the watch began.

The version is empty if the object has to be read in any case.
"""


class ObjectWatches:
    """Shares one watch of each mounted object among the pods that mount it."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._refs: dict[OnChange, frozenset[Ref]] = {}
        self._followers: dict[Ref, dict[OnChange, None]] = {}
        self._running: dict[Ref, tuple[Informer, asyncio.Task[NoReturn]]] = {}
        self._group: asyncio.TaskGroup | None = None

    @property
    def watched(self) -> frozenset[Ref]:
        return frozenset(self._running)

    def version(self, ref: Ref) -> str:
        """An object's last known resourceVersion; empty if it is not watched or does not exist."""
        known = self._running[ref][0].store.list() if ref in self._running else ()
        return next((obj['metadata']['resourceVersion'] for obj in known), '')

    def is_watching(self, ref: Ref) -> bool:
        """Whether changes will be reported: the object is watched, and its current version has been seen."""
        return ref in self._running and self._running[ref][0].has_synced

    async def run(self) -> NoReturn:
        """Run the watches of all followed objects, until cancelled."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            try:
                self._balance()
                await asyncio.Event().wait()
            finally:
                self._group = None  # it takes no more tasks, and those it has end
                self._running.clear()
        raise AssertionError('nothing ends the wait')

    def follow(self, refs: frozenset[Ref], on_change: OnChange) -> None:
        """From now on `on_change` is called for exactly these objects."""
        before = self._refs.pop(on_change, frozenset())
        if refs:
            self._refs[on_change] = refs
        for ref in before - refs:
            del self._followers[ref][on_change]
            if not self._followers[ref]:
                del self._followers[ref]
        for ref in sorted(refs - before, key=str):
            self._followers.setdefault(ref, {})[on_change] = None
            for obj in self._running[ref][0].store.list() if ref in self._running else ():
                on_change(ref, obj['metadata']['resourceVersion'])
        self._balance()

    def _balance(self) -> None:
        """Stop watches without followers, and start new ones up to the limit."""
        if self._group is None:
            return
        for ref in sorted(self._running.keys() - self._followers.keys(), key=str):
            self._running.pop(ref)[1].cancel()
        for ref in self._followers:
            if ref not in self._running and len(self._running) < WATCHES_MAX:
                self._running[ref] = self._begin(self._group, ref)

    def _begin(self, group: asyncio.TaskGroup, ref: Ref) -> tuple[Informer, asyncio.Task[NoReturn]]:
        resource, namespace, name = ref
        fields = f'metadata.name={name}' if name else ''
        informer = Informer(self._client, resource, namespace=namespace, field_selector=fields, metadata_only=True)

        def changed(_: Obj | None, new: Obj | None) -> None:
            if new is not None or not name:  # files of an object that is gone stay, but a selection shrinks
                for on_change in [*self._followers.get(ref, ())]:
                    on_change(ref, new['metadata']['resourceVersion'] if new else '')

        def relisted() -> None:  # if the store has gone back, the same version can have other content
            for on_change in [*self._followers.get(ref, ())] if informer.store else ():
                on_change(ref, '')

        informer.on_change(changed)
        informer.on_relist(relisted)
        task = start_restarting(group, f'watch {resource.plural} {namespace}/{name}', informer.run, self._client.env)
        return informer, task
