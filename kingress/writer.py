"""Sends the statuses, Services and warnings of the latest plan. Only the process that holds the lease runs it."""

import asyncio
from typing import NoReturn

import structlog

from kclient.api import Client
from kclient.errors import AlreadyExists, ClientError, Conflict, Forbidden, Invalid, NotFound
from kclient.events import EventRecorder
from kclient.queue import WorkQueue
from kcore.contracts.ingress import RESOLVED
from kcore.meta.objects import Obj, key_of, name_of, namespace_of, uid_of
from kcore.tasks import start_essential, start_restarting
from kingress.plan.model import PlannedWrite, RoutingPlan

log = structlog.get_logger('kingress.writer')

NAME = 'kubeling-ingress'
WORKERS = 4
RETRY_CAP_S = 10.0
SETTLE_S = 1.0
"""The delay before a warning becomes an event, because the objects of one manifest arrive in any order."""
REMIND_S = 1800.0
"""Warnings are repeated after this time, because events expire after an hour."""


class Writer:
    """Sends the API writes and the events of the latest plan."""

    def __init__(self, client: Client, plan: RoutingPlan) -> None:
        self._client = client
        self._events = EventRecorder(client, client.env, NAME)
        self._writes: WorkQueue[str] = WorkQueue(client.env, cap_s=RETRY_CAP_S)
        self._warnings: WorkQueue[tuple[str, str, str]] = WorkQueue(client.env)
        self._sent: dict[str, PlannedWrite] = {}
        """Updates that the cache does not show yet."""
        self._warned: set[tuple[str, str, str]] = set()
        self._reported: dict[tuple[str, str, str], Obj] = {}
        """The warnings that have become events."""
        self.follow(plan)

    def follow(self, plan: RoutingPlan) -> None:
        self._plan = plan
        self._sent = {key: write for key, write in self._sent.items() if key in plan.writes}
        for key in plan.writes:
            self._writes.add(key)
        for warning in plan.warnings.keys() - self._warned:
            self._warnings.add_after(warning, SETTLE_S)
        self._warned = set(plan.warnings)
        for warning in sorted(self._reported.keys() - self._warned):
            obj = self._reported.pop(warning)
            (_, reason, message) = warning
            if any(uid_of(store.get(key_of(obj)) or {}) == uid_of(obj) for store in plan.stores.values()):
                self._events.event(obj, 'Normal', RESOLVED, f'{reason} no longer applies: {message}')

    def has_work(self) -> bool:
        """Whether writes of the plan remain to be sent."""
        return self._writes.has_work()

    async def run(self) -> None:
        try:
            async with asyncio.TaskGroup() as group:
                start_restarting(group, 'events', self._events.run, self._client.env)
                start_essential(group, 'warnings', self._warn())
                for _ in range(WORKERS):
                    start_essential(group, 'writer', self._work())
        finally:
            self._writes.close()
            self._warnings.close()

    async def _warn(self) -> NoReturn:
        while True:
            warning = await self._warnings.get()
            self._warnings.done(warning)
            obj = self._plan.warnings.get(warning)
            if obj:
                self._events.event(obj, 'Warning', *warning[1:])
                self._reported[warning] = obj
                self._warnings.add_after(warning, REMIND_S)

    async def _work(self) -> NoReturn:
        while True:
            key = await self._writes.get()
            write = self._plan.writes.get(key)
            if write is None or write == self._sent.get(key) or await self._attempt(key, write):
                self._writes.forget(key)
            else:
                self._writes.add_rate_limited(key, shared=False)
            self._writes.done(key)

    async def _attempt(self, key: str, write: PlannedWrite) -> bool:
        verb, resource, obj, cause = write
        try:
            if verb == 'create':
                await self._client.create(resource, obj)
            elif verb == 'delete':
                version = obj['metadata']['resourceVersion']
                await self._client.delete(
                    resource, name_of(obj), namespace_of(obj), uid=uid_of(obj), resource_version=version
                )
            else:
                await self._client.update(resource, obj, subresource='status' if verb == 'status' else None)
                self._sent[key] = write
        except (AlreadyExists, Conflict, NotFound) as e:
            log.debug('the cache is behind', object=key, err=str(e))
        except (Forbidden, Invalid) as e:
            self._events.event(cause, 'Warning', 'WriteRefused', f'{key}: {e.message}')
        except ClientError as e:
            log.warning('write failed', object=key, err=str(e))
        else:
            return True
        return False
