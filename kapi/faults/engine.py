"""Applies fault rules to requests and watch events. Rules act in the order in which they were added."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from kapi.errors import ApiError, Denied, Expired
from kapi.faults.resource import manages_rules
from kapi.faults.rule import Request, Rule
from kapi.storage.watchers import Delivery, Watcher
from kcore import routine
from kcore.meta.objects import name_of, namespace_of
from kcore.meta.status import CODES

_REASONS = {code: reason for reason, code in CODES.items()}
"""The Status reason for each HTTP code. Where a code has several, the last wins: Conflict, Expired, InternalError."""
_ENDING = ('expire', 'close')


class Faults:
    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self.rules: list[Rule] = []
        self.exempt: list[Callable[[Request], bool]] = [manages_rules]
        """Predicates for the requests to which no fault rule applies."""
        self.counted = asyncio.Event()
        """Set when the counts of a rule have changed."""
        self._watches: dict[Watcher, Request] = {}
        self._ending: dict[Watcher, Rule] = {}

    def add(self, rule: Rule) -> None:
        self.rules.append(rule)
        if rule.watch in _ENDING:
            for watcher, request in self._watches.items():
                if self._strikes(rule, request):
                    self._ending[watcher] = rule
                    watcher.wake()

    def remove(self, rule: Rule) -> None:
        """Remove a rule if it is present. The requests and events that it delays continue at once."""
        rule.removed.set()
        self.rules = [other for other in self.rules if other is not rule]

    @property
    def active(self) -> bool:
        return bool(self.rules or self._ending)

    async def inject(self, request: Request, *, applied: bool) -> None:
        """Inject the faults that match a request. It is called before and after the request runs. Raises ApiError."""
        for rule in tuple(self.rules):
            if not rule.watch and rule.applied == applied and self._strikes(rule, request):
                await _delay(rule)
                if rule.status:
                    raise _error(rule.status, request)

    @contextmanager
    def watching(self, watcher: Watcher, request: Request) -> Iterator[None]:
        self._watches[watcher] = request
        try:
            yield
        finally:
            del self._watches[watcher]
            self._ending.pop(watcher, None)

    async def disturb(self, watcher: Watcher, events: list[Delivery]) -> list[Delivery] | None:
        """Apply the fault rules to a watch's events.

        Returns those to send, or None to close the watch. Raises Expired.
        """
        request = self._watches[watcher]
        sent = []
        delaying = []
        for event in events:
            obj = event.event.entry.obj
            copies = 1
            about = request._replace(info=request.info._replace(name=name_of(obj), namespace=namespace_of(obj)))
            for rule in self.rules:
                if rule.watch and watcher not in self._ending and self._strikes(rule, about):
                    copies *= {'drop': 0, 'duplicate': 2}.get(rule.watch, 1)
                    if rule.delay_s:
                        delaying.append(rule)
                    if rule.watch in _ENDING:
                        self._ending[watcher] = rule
            sent += [event] * copies
        if delaying:
            await _delay(max(delaying, key=lambda rule: rule.delay_s))
        ending = self._ending.get(watcher)
        if ending and ending.watch == 'expire':
            raise Expired(f'too old resource version: {watcher.progress} (injected fault)')
        return None if ending else sent

    def _strikes(self, rule: Rule, request: Request) -> bool:
        if rule.removed.is_set() or not rule.match(request) or any(exempt(request) for exempt in self.exempt):
            return False
        rule.matched += 1
        self.counted.set()
        if rule.matched <= rule.skip or rule.exhausted or self._rng.random() >= rule.probability:
            return False
        rule.injected += 1
        routine.note_change()
        return True


async def _delay(rule: Rule) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(rule.delay_s):
            await rule.removed.wait()


def _error(code: int, request: Request) -> ApiError:
    info = request.info
    reason = 'AlreadyExists' if (code, info.verb) == (409, 'create') else _REASONS.get(code, '')
    details = {'name': info.name, 'group': info.group, 'kind': info.plural, 'retryAfterSeconds': int(code == 429)}
    message = f'injected fault: {info.verb} {info.path} failed with status {code}'
    error = Denied(message, reason=reason, details={k: v for k, v in details.items() if v}, code=code)
    error.headers = {'Retry-After': '1'} if code == 429 else None
    return error
