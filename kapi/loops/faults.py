"""Gives the stored FaultRules to this server's fault engine, and reports their counts.

Each API server adds its new counts to the status and reads the totals back. So `skip` and `count` hold across servers
and restarts, apart from the requests between two reports.
"""

import asyncio
from dataclasses import dataclass
from typing import NoReturn

import structlog

from kapi.crd.registrar import CrdRegistrar
from kapi.errors import ApiError
from kapi.faults.engine import FaultInjector
from kapi.faults.resource import FAULT_RULE_PREFIX, FAULTRULES, rule_of
from kapi.faults.rule import FaultRule
from kapi.loops.triggers import Changes
from kapi.registry.own import OwnWrites
from kapi.storage.base import StorageError
from kcore import tasks
from kcore.meta.objects import Obj, deleting, name_of, set_condition, status_of, uid_of

log = structlog.get_logger('kapi.faults')

REPORT_S = 0.25
RETRY_S = 5.0
START_S = 60.0
"""How long the fault rules that a server finds at its start stay inactive.

Otherwise a rule that makes the start fail could never be deleted.
"""
PAUSED = f'existing rules wait {START_S:g}s after the start of an API server'

Edition = tuple[str, int]


@dataclass(slots=True)
class Loaded:
    rule: FaultRule | None
    problem: str = ''
    announced: str = ''
    """The `reason` that this server last wrote to the FaultRule's status."""
    reported: tuple[int, int] = (0, 0)
    """How many of this server's matches and injected faults it has already added to the rule's status."""

    @property
    def reason(self) -> str:
        if self.rule:
            return 'Exhausted' if self.rule.exhausted else 'Active'
        return 'Paused' if self.problem == PAUSED else 'Invalid'

    def unreported(self) -> tuple[int, int]:
        return (self.rule.matched - self.reported[0], self.rule.injected - self.reported[1]) if self.rule else (0, 0)

    def catch_up(self, obj: Obj) -> None:
        """Adopt the counts of other servers from the rule's status.

        The cache may be behind this server's last report.
        """
        new = self.unreported()
        self.reported = max(self.reported, _counts(obj))
        if self.rule:
            self.rule.matched, self.rule.injected = _sum(self.reported, new)


class FaultRules:
    def __init__(self, own: OwnWrites, custom: CrdRegistrar, engine: FaultInjector) -> None:
        self._own = own
        self._custom = custom
        self._engine = engine
        self._loaded = {edition: Loaded(None, PAUSED) for edition in self._stored()}

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            tasks.start(group, 'status', self._keep_status())
            if self._loaded:
                tasks.start(group, 'earlier rules', self._resume())
            with Changes(self._own.cache, FAULT_RULE_PREFIX) as changes:
                while True:
                    self._load()
                    await changes.wait()

    async def _resume(self) -> None:
        await asyncio.sleep(START_S)
        self._loaded = {edition: loaded for edition, loaded in self._loaded.items() if loaded.rule}
        self._load()

    def _stored(self) -> dict[Edition, Obj]:
        """The stored FaultRules that are not being deleted.

        A deleted rule ends at once, even if it keeps the owner of its finalizer from working.
        """
        entries = self._own.cache.resource(FAULT_RULE_PREFIX).select(FAULT_RULE_PREFIX)
        return {_edition(entry.obj): entry.obj for entry in entries if not deleting(entry.obj)}

    def _load(self) -> None:
        stored = self._stored()
        for edition in [edition for edition in self._loaded if edition not in stored]:
            rule = self._loaded.pop(edition).rule
            if rule:
                self._engine.remove(rule)
        for edition, obj in stored.items():
            if edition not in self._loaded:
                self._loaded[edition] = self._start(obj)
        if self._loaded:
            self._engine.counted.set()

    def _start(self, obj: Obj) -> Loaded:
        try:
            rule = rule_of(obj)
            loaded = Loaded(rule)
        except ValueError as e:
            return Loaded(None, str(e))
        loaded.catch_up(obj)
        self._engine.add(rule)
        log.info('a fault rule is in effect', rule=name_of(obj))
        return loaded

    async def _keep_status(self) -> NoReturn:
        while True:
            await self._engine.counted.wait()
            self._engine.counted.clear()
            pause_s = REPORT_S
            for edition, obj in self._stored().items():
                try:
                    loaded = self._loaded.get(edition)
                    if loaded:
                        await self._report(obj, loaded)
                except (ApiError, StorageError) as e:
                    log.warning('the status of a fault rule was not written', rule=name_of(obj), err=str(e))
                    self._engine.counted.set()
                    pause_s = RETRY_S
            await asyncio.sleep(pause_s)

    async def _report(self, obj: Obj, loaded: Loaded) -> None:
        loaded.catch_up(obj)
        new = loaded.unreported()
        reason = loaded.reason

        def edit(current: Obj) -> None:
            if _edition(current) != _edition(obj):
                return
            matched, injected = _sum(_counts(current), new)
            now = self._own.clock.wall()
            observed = {'observedGeneration': _edition(obj)[1]}
            set_condition(current, 'Ready', str(not loaded.problem), now, reason=reason, message=loaded.problem)
            current['status']['conditions'][0] |= observed  # `kubectl wait` reads it
            current['status'] |= {'matched': matched, 'injected': injected, **observed}

        await self._custom.sync()
        if any(new) or reason != loaded.announced:
            versions = self._custom.versions(FAULTRULES.qualified)
            if versions:
                await self._own.change_status(versions[0].kind, obj, edit)
                loaded.reported = _sum(loaded.reported, new)
                loaded.announced = reason


def _edition(obj: Obj) -> Edition:
    return uid_of(obj), obj['metadata']['generation']


def _counts(obj: Obj) -> tuple[int, int]:
    status = status_of(obj) if status_of(obj).get('observedGeneration') == _edition(obj)[1] else {}
    return status.get('matched', 0), status.get('injected', 0)


def _sum(a: tuple[int, int], b: tuple[int, int]) -> tuple[int, int]:
    return a[0] + b[0], a[1] + b[1]
