"""Applies fault rules to requests and watch events. Rules act in the order in which they were added."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress

from kapi.errors import ApiError, Denied, Expired
from kapi.faults.resource import manages_rules
from kapi.faults.rule import FaultRule, MatchedRequest
from kapi.storage.watchers import Delivery, Watcher
from kcore import routine
from kcore.meta.objects import name_of, namespace_of
from kcore.meta.status import CODES

_REASONS = {code: reason for reason, code in CODES.items()}
"""The Status reason for each HTTP code. Where a code has several, the last wins: Conflict, Expired, InternalError."""
_ENDING = ('expire', 'close')
HELD_CHECK_S = 1.0
"""How often a held watch checks whether it must end."""


class FaultInjector:
    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self.rules: list[FaultRule] = []
        self.exempt: list[Callable[[MatchedRequest], bool]] = [manages_rules]
        """Predicates for the requests to which no fault rule applies."""
        self.counted = asyncio.Event()
        """Set when the counts of a rule have changed."""
        self._watches: dict[Watcher, MatchedRequest] = {}
        self._ending: dict[Watcher, FaultRule] = {}

    def add(self, rule: FaultRule) -> None:
        self.rules.append(rule)
        if rule.watch in _ENDING:
            for watcher, request in self._watches.items():
                if self._strikes(rule, request):
                    self._ending[watcher] = rule
                    watcher.wake()

    def remove(self, rule: FaultRule) -> None:
        """Remove a rule if it is present. The requests and events that it delays continue at once."""
        rule.removed.set()
        self.rules = [other for other in self.rules if other is not rule]
        self.counted.set()

    @property
    def active(self) -> bool:
        return bool(self.rules or self._ending)

    async def before_request(self, request: MatchedRequest) -> None:
        """Inject the faults that come before a request. Like the next three methods, it raises ApiError."""
        for rule in self._for_requests(applied=False):
            if not rule.effective and self._strikes(rule, request):
                await _act(rule, request)

    async def before_create(self, request: MatchedRequest, name: str) -> None:
        """Inject the faults that match a create only by the name in its body."""
        for rule in self._for_requests(applied=False):
            if not rule.effective and not rule.match(request) and self._strikes(rule, _named(rule, request, name)):
                await _act(rule, request.about(name))

    async def before_write(self, write: MatchedRequest, rewrite: Callable[[], Awaitable[None]]) -> None:
        """Inject the faults that come just before an object changes. `rewrite` gives it a new resourceVersion."""
        is_new = write.info.verb == 'create' and not write.info.subresource
        for rule in self._for_requests(applied=False):
            if rule.effective and not (rule.conflict and is_new) and self._strikes(rule, write):
                await _act(rule, write)
                if rule.conflict:
                    await rewrite()

    async def before_response(self, request: MatchedRequest, new_name: str, writes: list[MatchedRequest]) -> None:
        """Inject the faults that follow a successful request. `writes` has an item for each object that it changed."""
        for rule in self._for_requests(applied=True):
            for candidate in writes if rule.effective else [_named(rule, request, new_name)]:
                if self._strikes(rule, candidate):
                    await _act(rule, candidate)

    def past_revision(self, request: MatchedRequest, kept: range) -> int:
        """The old revision, among those `kept`, at which to answer a list. It is 0 if no rule names one."""
        for rule in self.rules:
            if rule.revision and rule.revision in kept and self._strikes(rule, request):
                return rule.revision
        return 0

    def _for_requests(self, *, applied: bool) -> list[FaultRule]:
        return [rule for rule in self.rules if rule.applied == applied and not (rule.watch or rule.revision)]

    @contextmanager
    def watching(self, watcher: Watcher, request: MatchedRequest) -> Iterator[None]:
        self._watches[watcher] = request
        try:
            yield
        finally:
            del self._watches[watcher]
            self._ending.pop(watcher, None)

    async def disturb(
        self, watcher: Watcher, events: list[Delivery], is_open: Callable[[], bool]
    ) -> list[Delivery] | None:
        """Apply the fault rules to a watch's events.

        Returns those to send, or None to close the watch. Events are held only while `is_open`. Raises Expired.
        """
        request = self._watches[watcher]
        sent = []
        delaying = []
        holding = [rule for rule in self.rules if self._follows_past(rule, request)]
        for event in events:
            obj = event.event.entry.obj
            copies = 1
            about = request._replace(info=request.info._replace(name=name_of(obj), namespace=namespace_of(obj)))
            for rule in self.rules:
                if rule.watch and watcher not in self._ending and self._strikes(rule, about):
                    copies *= {'drop': 0, 'duplicate': 2}.get(rule.watch, 1)
                    if rule.holds:
                        holding.append(rule)
                    elif rule.delay_s:
                        delaying.append(rule)
                    if rule.watch in _ENDING:
                        self._ending[watcher] = rule
            sent += [event] * copies
        if delaying:
            longest = max(delaying, key=lambda rule: rule.delay_s)
            await _delay(longest, longest.delay_s)
        for rule in holding if events else ():
            while not rule.removed.is_set():
                if not is_open():
                    return None
                await _delay(rule, HELD_CHECK_S)
            if rule.watch == 'miss':
                self._ending[watcher] = rule
        ending = self._ending.get(watcher)
        if ending and ending.watch != 'close':
            raise Expired(f'too old resource version: {watcher.progress} (injected fault)')
        return None if ending else sent

    def _follows_past(self, rule: FaultRule, watch: MatchedRequest) -> bool:
        """Whether a watch continues a list that the rule has answered from its old revision."""
        if not rule.revision or not rule.injected:
            return False
        return str(rule.revision) in watch.info.query.get('resourceVersion', ()) and self._applies(rule, watch)

    def _applies(self, rule: FaultRule, request: MatchedRequest) -> bool:
        return not rule.removed.is_set() and rule.match(request) and not any(exempt(request) for exempt in self.exempt)

    def _strikes(self, rule: FaultRule, request: MatchedRequest) -> bool:
        if not self._applies(rule, request):
            return False
        rule.matched += 1
        self.counted.set()
        if rule.matched <= rule.skip or rule.exhausted or self._rng.random() >= rule.probability:
            return False
        rule.injected += 1
        routine.note_change()
        if not rule.has_begun:
            self._begin(rule)
        return True

    def _begin(self, rule: FaultRule) -> None:
        rule.has_begun = True
        if rule.on_first:
            rule.on_first()
        if rule.holds and rule.delay_s:
            asyncio.get_running_loop().call_later(rule.delay_s, self.remove, rule)


def _named(rule: FaultRule, request: MatchedRequest, new_name: str) -> MatchedRequest:
    """A create with the name from its body, if the rule lists that verb."""
    return request.about(new_name) if new_name and 'create' in rule.match.verbs else request


async def _act(rule: FaultRule, request: MatchedRequest) -> None:
    if rule.then:
        await rule.then()
    await _delay(rule, rule.delay_s)
    if rule.status:
        raise _error(rule.status, request)


async def _delay(rule: FaultRule, delay_s: float) -> None:
    """Wait for this long, or until the rule is removed."""
    with suppress(TimeoutError):
        async with asyncio.timeout(delay_s):
            await rule.removed.wait()


def _error(code: int, request: MatchedRequest) -> ApiError:
    info = request.info
    reason = 'AlreadyExists' if (code, info.verb) == (409, 'create') else _REASONS.get(code, '')
    details = {'name': info.name, 'group': info.group, 'kind': info.plural, 'retryAfterSeconds': int(code == 429)}
    message = f'injected fault: {info.verb} {info.path} failed with status {code}'
    error = Denied(message, reason=reason, details={k: v for k, v in details.items() if v}, code=code)
    error.headers = {'Retry-After': '1'} if code == 429 else None
    return error
