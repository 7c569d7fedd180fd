"""Assertions about a cluster over time."""

import builtins
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from fnmatch import fnmatchcase
from typing import Any, Unpack

from kapi.catchup.messages import CATCH_UP_LEASE
from kclient.api import REQUEST_DEADLINE_S
from kclient.catchup import caught_up
from kclient.errors import Timeout
from kcore.meta.objects import Obj, deleting, name_of, namespace_of, uid_of
from kcore.meta.selectors import parse_label_selector
from kubeling.testing.beside import Operator
from kubeling.testing.calls import Calls, Filter, match_of
from kubeling.testing.clock import Duration, seconds
from kubeling.testing.diagnosis import Diagnosis, refused_calls
from kubeling.testing.errors import UsageError, as_usage
from kubeling.testing.expectation import DELETED, EXISTS, Condition, Expectation, Wanted, describe
from kubeling.testing.journal import NOISY_RESOURCES, Journal, Write, parse_key
from kubeling.testing.mistakes import awaited, entered
from kubeling.testing.objects import Objects

Target = str | Callable[[], Any]
LINES_SHOWN = 8
DERIVED = (
    'events/*',
    'serviceaccounts/*/default',
    'configmaps/*/kube-root-ca.crt',
    'endpoints/*',
    'ipaddresses.*',
    'apiservices.apiregistration.k8s.io/*',
    f'leases.*/kube-system/{CATCH_UP_LEASE}',
)
"""Objects that Kubernetes itself makes and removes without owner references."""


class Assertions(Objects):
    """The assertion methods of `Cluster`."""

    _journal: Journal
    _beside: builtins.list[Operator]
    """The operators that run in the test's process."""
    _outputs: builtins.list[Callable[[], str]]
    """For each running `Process`, the function that describes its latest output."""

    def allow_unmatched(self, *names: str) -> None:
        """Let these targets, selectors, conditions or other names match nothing in this test. `'*'` allows all."""
        self._ledger.allowed.update(names)

    @property
    def writes(self) -> list[Write]:
        """All stored changes since the start, in order, without heartbeats."""
        return list(self._journal.writes)

    @property
    def calls(self) -> Calls:
        """All requests for resources, except those of the cluster's components and of the test's helpers."""
        return Calls(self._journal.calls, self._names.requests_by_the_end)

    @awaited
    async def eventually(
        self,
        target: Target,
        condition: Condition = 'exists',
        *,
        within: Duration = '60s',
        selector: str = '',
        namespace: str | None = None,
    ) -> Any:
        """Wait until the condition holds. Returns the object, the list, or the function's result.

        target:     `KIND/NAME`, `KIND` for all objects that `selector` matches, or a function without arguments.
        condition:  `Ready`, `Ready=False`, a phase, `exists`, `deleted`, `{.json.path}=VALUE`, or a function.
        """
        __tracebackhide__ = True
        seen = Expectation()
        limit_s = seconds(within)
        if not await self.clock.wait(self._until(seen, target, condition, (selector, namespace), every=True), limit_s):
            cause = await self._diagnose(seen)
            raise AssertionError(f'{_title(target, condition)} was not met within {limit_s:g}s\n{seen}{cause}')
        if seen.wanted and not seen.objects:
            self._names.target(str(target), *seen.wanted)
        return seen.value

    @awaited
    async def never(
        self,
        target: Target,
        condition: Condition = 'exists',
        *,
        within: Duration = '60s',
        selector: str = '',
        namespace: str | None = None,
    ) -> None:
        """Let the time pass, and fail as soon as the condition holds. The arguments are those of `eventually`."""
        __tracebackhide__ = True
        seen = Expectation()
        limit_s = seconds(within)
        began = self.clock.monotonic()
        began_real = time.monotonic()
        with self.clock.thawed():
            if await self.clock.wait(self._until(seen, target, condition, (selector, namespace), every=False), limit_s):
                after_s = self.clock.monotonic() - began
                raise AssertionError(f'{_title(target, condition)} was met after {after_s:.1f}s\n{seen}')
        if not seen.checks:
            raise AssertionError(f'{_title(target, condition)} could not be checked within {limit_s:g}s')
        for operator in self._beside:
            if operator.real_time_thread and time.monotonic() - began_real < limit_s / 2:
                raise UsageError(f'never() would prove nothing. {operator.real_time_thread}\n{operator.advice}')
        if seen.wanted is None:
            return
        if condition in EXISTS:  # the one assertion that is meant for objects that do not exist
            self._names.namespace(seen.wanted.namespace)
            return
        self._names.target(str(target), *seen.wanted)
        if callable(condition):
            for key in dict.fromkeys(seen.missing_keys or ()):
                self._names.key(seen.wanted.resource, key)
        elif condition.lower() not in DELETED:
            self._names.condition(seen.wanted.resource, condition)

    async def _until(
        self, seen: Expectation, target: Target, condition: Condition, scope: tuple[str, str | None], *, every: bool
    ) -> None:
        selector, namespace = scope
        if isinstance(target, str):
            with as_usage():
                parse_label_selector(selector)
            seen.wanted = Wanted(*await self._locate(target, namespace), selector)
            await seen.follow(self._tester, seen.wanted, condition, every=every)
            return
        if not callable(target) or condition != 'exists' or selector or namespace:
            raise UsageError('pass "KIND/NAME" and a condition, or only a function')

        async def check() -> Any:
            seen.value = await seen.call(target)
            return seen.value

        await self.clock.poll(check)

    async def _diagnose(self, seen: Expectation | None = None) -> str:
        sections = [refused_calls(self._journal.calls)]
        sections += (operator.diagnosis() for operator in self._beside)
        sections += (output() for output in self._outputs)
        return '\n'.join([await self._diagnose_objects(seen), *filter(None, sections)])

    async def _diagnose_objects(self, seen: Expectation | None) -> str:
        diagnosis = Diagnosis(self._parts.api.server.cache, self._read)
        if seen is None or (wanted := seen.wanted) is None:
            return await diagnosis.of(diagnosis.troubled_pods(self._namespace), self.clock)
        if seen.unmet:
            unmet = [(wanted.resource, namespace_of(obj) or None, name_of(obj)) for obj in seen.unmet]
            return await diagnosis.of(unmet, self.clock)
        absence = self._names.absence(*wanted)
        named = [(wanted.resource, wanted.namespace, wanted.name)] if wanted.name else []
        return f'\n{absence}'.rstrip() + await diagnosis.of(named, self.clock)

    @awaited
    async def caught_up(self, *, within: Duration = '60s') -> None:
        """Wait until the cluster's components have applied all writes so far, and the writes that follow from them.

        That covers the controllers, the scheduler, and the nodes' Service proxies, DNS and NetworkPolicies. It does not
        wait for pods, timers or your operator. Time passes even if the clock is frozen. A failure names what lags.
        """
        __tracebackhide__ = True
        limit_s = seconds(within)
        if not limit_s:
            raise UsageError('caught_up() needs some time: `within` must be positive')
        try:
            with self.clock.unfrozen():
                if not await self.clock.wait(caught_up(self._tester, timeout_s=limit_s), limit_s + REQUEST_DEADLINE_S):
                    raise AssertionError(f'the API server did not answer within {limit_s:g}s')
        except Timeout as e:
            raise AssertionError(e.message) from None

    @awaited
    async def settles(
        self,
        target: str = '',
        *,
        quiet: Duration = '30s',
        within: Duration = '5m',
        max_writes: int = 100,
        namespace: str | None = None,
    ) -> None:
        """Wait until nothing was written for `quiet`. Fails if writes go on after `within`, or at a hot loop.

        target:      `KIND` or `KIND/NAME`. By default all objects count, except events, leases and nodes.
        max_writes:  per object.
        """
        __tracebackhide__ = True
        counts: Counter[str] = Counter()
        quiet_s = seconds(quiet)
        within_s = seconds(within)
        concerns = await self._concerning(target, namespace)
        writes = self._journal.writes
        began = self.clock.monotonic()
        read = len(writes)

        def written() -> bool:
            nonlocal read
            new = [write.object for write in writes[read:] if concerns(write)]
            read = len(writes)
            counts.update(new)
            return bool(new)

        with self.clock.thawed():
            while await self.clock.wait(self.clock.poll(written), quiet_s):
                took_s = self.clock.monotonic() - began
                if took_s > within_s or max(counts.values()) > max_writes:
                    lines = ''.join(f'\n{n:6} {name}' for name, n in counts.most_common(LINES_SHOWN))
                    raise AssertionError(f'{target or "the cluster"} did not settle; writes in {took_s:.1f}s:{lines}')
        if target:
            self._names.target(target, *await self._locate(target, namespace))
        else:
            self._names.namespace(namespace)

    async def _concerning(self, target: str, namespace: str | None) -> Callable[[Write], bool]:
        if not target:
            return lambda w: w.resource not in {*NOISY_RESOURCES, 'nodes'} and namespace in {None, '*', w.namespace}
        resource, name, scope = await self._locate(target, namespace)
        return lambda w: w.resource == resource.qualified and name in {'', w.name} and scope in {None, w.namespace}

    @entered
    @contextmanager
    def record(self, **selection: Unpack[Filter]) -> Iterator[Calls]:
        """Yields a list that holds the block's matching `calls` once the block has ended."""
        found = Calls((), self._names.requests_by_the_end)
        first = len(self._journal.calls)
        matches = match_of(selection)
        self._names.requests(matches)
        try:
            yield found
        finally:
            found.extend(call for call in self._journal.calls[first:] if matches(call.request))

    @entered
    @contextmanager
    def budget(self, most: int, **selection: Unpack[Filter]) -> Iterator[Calls]:
        """`record`, which fails if the block makes more calls than `most`."""
        __tracebackhide__ = True
        with self.record(**selection) as found:
            yield found
        if len(found) > most:
            raise AssertionError(f'{len(found)} API calls exceed the budget of {most}:\n{found}')

    @entered
    @asynccontextmanager
    async def no_leaks(self, *, within: Duration = '2m', ignore: Sequence[str] = ()) -> AsyncIterator[None]:
        """After the block, no finalizer may hold a deleted object, and no new object may remain without an owner.

        ignore:  patterns of `RESOURCE/NAMESPACE/NAME`, such as `secrets/*`.
        """
        __tracebackhide__ = True
        patterns = (*DERIVED, *([ignore] if isinstance(ignore, str) else ignore))
        before = {uid_of(obj): deleting(obj) for obj in (await self._everything()).values()}
        leaks = ['the store did not answer']
        yield

        async def clean() -> bool:
            await self._parts.catch_up()
            now = await self._everything()
            alive = {uid_of(obj) for obj in now.values()}
            found = ((name, _leak(obj, before, alive)) for name, obj in now.items())
            leaks[:] = (f'{n}: {why}' for n, why in found if why and not any(fnmatchcase(n, p) for p in patterns))
            return not leaks

        if not await self.clock.wait(self.clock.poll(clean), seconds(within)):
            raise AssertionError('\n  '.join([f'objects remain {seconds(within):g}s after the block:', *leaks]))

    async def _everything(self) -> dict[str, Obj]:
        cache = self._parts.api.server.cache
        await cache.fresh()
        entries = (entry for resource in cache.under('/registry/') for entry in resource.entries.values())
        return {'/'.join(filter(None, parse_key(e.key))): e.obj for e in entries if 'kind' in e.obj}


def _title(target: Target, condition: Condition) -> str:
    return f'{target}: {describe(condition)}' if isinstance(target, str) else describe(target)


def _leak(obj: Obj, before: dict[str, bool], alive: set[str]) -> str:
    """Why an object is a leak, if it is. before: by uid, whether it was being deleted when the block began."""
    meta = obj['metadata']
    if deleting(obj) and not before.get(uid_of(obj)):
        finalizers = ', '.join(meta.get('finalizers') or ())
        return f'deleted, but held by the finalizer {finalizers}' if finalizers else 'still terminating'
    if uid_of(obj) in before or any(owner['uid'] in alive for owner in meta.get('ownerReferences') or ()):
        return ''
    return 'created in the block, and has no owner'
