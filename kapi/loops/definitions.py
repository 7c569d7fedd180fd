"""The control loop of CustomResourceDefinitions: accepts their names, establishes them, and deletes their objects.

Every API server runs this loop. Its writes depend only on stored objects, so the servers agree.
Source: apiextensions-apiserver pkg/controller/{status,establish,finalizer}.

Irreversible: a definition's objects are deleted, and its finalizer removed, once a linearizable read shows the same
definition. Each write names a uid.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NoReturn

import structlog

from kapi.crd.names import accept_names
from kapi.crd.registrar import CRD_PREFIX, CrdRegistrar
from kapi.errors import ApiError
from kapi.kinds.apiextensions.customresourcedefinition import FINALIZER, KIND
from kapi.loops.triggers import Changes
from kapi.registry.catalog import key_prefix
from kapi.registry.kind import Kind
from kapi.registry.own import OwnWrites
from kapi.registry.write import STATUS_RULES
from kapi.storage.base import StorageError
from kapi.storage.entries import CacheEntry
from kcore import tasks
from kcore.meta.objects import Obj, condition_is, deleting, finalizers_of, name_of, set_condition, uid_of
from kcore.pacing import Pacer

log = structlog.get_logger('kapi.crd')

RETRY_S = 0.5
"""The pause before a failed pass over the definitions is repeated."""
ESTABLISH_S = 0.02
"""The delay from accepted names to a served kind, about as long as upstream's. A client that does not wait gets 404."""
SETTLE_ROWS = 100
"""The cost of looking at one definition, besides reading the names of the others, in the unit of `kcore.steps`."""
DELETES_AT_ONCE = 16
"""How many custom resources are deleted concurrently when their definition is deleted."""


class DefinitionLoop:
    """The control loop over all definitions."""

    def __init__(self, own: OwnWrites, registrar: CrdRegistrar) -> None:
        self._own = own
        self._registrar = registrar
        self._done: dict[str, int] = {}
        """For each key, the version of the definition that needs no more work."""
        self._emptying: set[str] = set()
        """The uids of definitions whose objects are being deleted."""
        self._installing: set[str] = set()
        """The uids of definitions whose pause before `Established` has begun."""
        self._due: set[str] = set()
        """The uids of definitions whose pause before `Established` has ended."""

    async def run(self) -> NoReturn:
        """React to every change of a definition.

        Those of add-ons, which exist by now, are established without a pause.
        """
        self._due = {uid_of(entry.obj) for entry in self._own.cache.resource(CRD_PREFIX).entries.values()}
        async with asyncio.TaskGroup() as group:
            with Changes(self._own.cache, CRD_PREFIX) as changes:
                while True:
                    await self._registrar.sync()
                    again = await self._pass(group)
                    await changes.wait(RETRY_S if again else None)
        raise AssertionError('unreachable')

    async def _pass(self, group: asyncio.TaskGroup) -> bool:
        """Look at every definition that changed. Returns whether something is to be tried again."""
        entries = self._own.cache.resource(CRD_PREFIX).entries
        if max(map(len, (self._done, self._installing, self._due))) > len(entries):  # a definition is gone
            self._done = {k: rv for k, rv in self._done.items() if k in entries}
            uids = {uid_of(entry.obj) for entry in entries.values()}
            self._installing &= uids
            self._due &= uids
        again = False
        pacer = Pacer()
        for key, entry in list(entries.items()):
            if self._done.get(key) == entry.rv:
                continue
            await pacer.spend(SETTLE_ROWS + len(entries))
            try:
                if deleting(entry.obj):
                    self._empty(group, key, entry)
                else:
                    await self._settle(entry)
                    self._install(group, entry)
            except (ApiError, StorageError) as e:
                log.warning('a definition was not settled yet', crd=key.removeprefix(CRD_PREFIX), err=str(e))
                again = True
                continue
            if condition_is(entry.obj, 'NamesAccepted'):
                self._done[key] = entry.rv
        return again

    async def _settle(self, entry: CacheEntry) -> None:
        def settle(crd: Obj) -> bool:
            entries = self._own.cache.resource(CRD_PREFIX).entries
            suffix = f'.{crd["spec"]["group"]}'  # a definition's name ends with its group
            others = (entries[key].obj for key in entries if key.endswith(suffix) and key != entry.key)
            return accept_names(crd, others, self._own.clock.wall(), establish=uid_of(crd) in self._due)

        if settle(STATUS_RULES.draft(entry.obj)):
            await self._own.change_status(KIND, entry.obj, settle)

    def _install(self, group: asyncio.TaskGroup, entry: CacheEntry) -> None:
        crd = entry.obj
        uid = uid_of(entry.obj)
        if condition_is(crd, 'NamesAccepted') and not condition_is(crd, 'Established') and uid not in self._installing:
            self._installing.add(uid)
            tasks.start(group, f'establish {entry.key}', self._establish(entry))

    async def _establish(self, entry: CacheEntry) -> None:
        await asyncio.sleep(ESTABLISH_S)
        self._due.add(uid_of(entry.obj))
        await _until_done('establish', entry.obj, partial(self._settle, entry))

    # — deletion —

    def _empty(self, group: asyncio.TaskGroup, key: str, entry: CacheEntry) -> None:
        if uid_of(entry.obj) in self._emptying or FINALIZER not in finalizers_of(entry.obj):
            return
        self._emptying.add(uid_of(entry.obj))
        tasks.start(group, f'empty {key}', self._empty_until_done(entry.obj))

    async def _empty_until_done(self, crd: Obj) -> None:
        try:
            await _until_done('delete its objects', crd, partial(self._empty_once, crd))
        finally:
            self._emptying.discard(uid_of(crd))

    async def _empty_once(self, crd: Obj) -> None:
        kind = next((v.kind for v in self._registrar.versions(name_of(crd)) if v.storage), None)
        if kind is not None:
            await self._own.change_status(KIND, crd, self._mark_terminating)
            await self._delete_all(kind, crd)
        await self._own.change(KIND, crd, _remove_finalizer)
        log.info('a definition is gone', crd=name_of(crd))

    def _mark_terminating(self, crd: Obj) -> None:
        reason = 'InstanceDeletionInProgress'
        message = 'CustomResource deletion is in progress'
        set_condition(crd, 'Terminating', 'True', self._own.clock.wall(), reason=reason, message=message)

    async def _delete_all(self, kind: Kind, crd: Obj) -> None:
        """Delete all custom resources of a definition, and wait until they are gone.

        Those with finalizers wait for their controllers.
        """
        cache = self._own.cache
        prefix = key_prefix(kind.resource)
        await cache.fresh()
        if not self._awaits_cleanup(crd):
            return
        remaining = iter([*cache.resource(prefix).entries.values()])

        async def delete_some() -> None:
            for entry in remaining:
                await self._own.delete(kind, entry.glance(), any_version=True)

        await asyncio.gather(*(delete_some() for _ in range(DELETES_AT_ONCE)))
        with Changes(cache, prefix, CRD_PREFIX) as changes:
            while cache.resource(prefix).keys and self._awaits_cleanup(crd):
                await changes.wait()

    def _awaits_cleanup(self, crd: Obj) -> bool:
        """Whether a deleted definition is still stored. Afterwards, the objects of its kind belong to a successor."""
        stored = self._own.cached(KIND, crd)
        return stored is not None and uid_of(stored) == uid_of(crd)


async def _until_done(step: str, crd: Obj, work: Callable[[], Awaitable[None]]) -> None:
    while True:
        try:
            return await work()
        except (ApiError, StorageError) as e:
            log.warning('a step of a definition failed and is tried again', step=step, crd=name_of(crd), err=str(e))
            await asyncio.sleep(RETRY_S)


def _remove_finalizer(crd: Obj) -> None:
    crd['metadata']['finalizers'] = [f for f in finalizers_of(crd) if f != FINALIZER]
