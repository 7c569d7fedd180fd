"""The condition of one `eventually` or `never`, and the last state that was checked against it."""

import asyncio
import re
from collections.abc import Callable
from typing import Any, NamedTuple

from kclient.api import Client
from kclient.blocking.conditions import parse_condition
from kclient.errors import NotFound
from kclient.informer import Informer
from kcore import goyaml, tasks
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, key_of, name_of, status_of
from kubeling.testing.clock import called
from kubeling.testing.errors import UsageError, as_usage

Condition = str | Callable[..., Any]
EXISTS = ('exists', 'create')
DELETED = ('deleted', 'delete')
NOT_YET = (AssertionError, LookupError, NotFound)
"""The exceptions that count as a false result when a condition function raises them."""
OBJECTS_SHOWN = 3


def _predicate(text: str) -> Callable[[Obj], bool]:
    if text in EXISTS:
        return lambda _: True
    if text.startswith(('condition=', 'jsonpath=')):
        return parse_condition(text)
    if text.startswith('{'):
        return parse_condition(f'jsonpath={text}')
    if not re.fullmatch(r'([\w.-]+/)?[\w-]+(=(True|False|Unknown))?', text, re.IGNORECASE):
        raise UsageError(
            f'{text!r} is no condition; write "Ready", "Ready=False", "deleted" or "{{.status.replicas}}=3"'
        )
    has = parse_condition(f'condition={text}')
    return lambda obj: has(obj) or status_of(obj).get('phase') == text


def describe(condition: Condition) -> str:
    if isinstance(condition, str):
        return condition
    name = getattr(condition, '__name__', '<lambda>')
    return 'the condition' if name == '<lambda>' else f'{name}()'


class Wanted(NamedTuple):
    """The objects that an assertion is about."""

    resource: Resource
    name: str
    namespace: str | None
    selector: str


class Expectation:
    def __init__(self) -> None:
        self.wanted: Wanted | None = None
        """The objects that the condition is about; None if the target is a function."""
        self.value: Any = None
        """The object, the list of objects, or the function's result."""
        self.objects: list[Obj] | None = None
        self.unmet: list[Obj] = []
        """The objects that fail a text condition; all objects if the condition is a function."""
        self.checks = 0
        self.missing_keys: list[str] | None = []
        """The keys for which checks raised KeyError, or None once a check of an object has ended otherwise."""
        self._error: Exception | None = None

    async def call(self, function: Callable[..., Any], *args: Any) -> Any:
        try:
            result = await called(function, *args)
            self._error = None
        except NOT_YET as e:
            result = False
            self._error = e
        self.checks += 1
        if isinstance(self._error, KeyError) and self.missing_keys is not None:
            self.missing_keys += map(str, self._error.args[:1])
        elif self.objects:
            self.missing_keys = None
        return result

    async def follow(self, client: Client, wanted: Wanted, condition: Condition, *, every: bool) -> None:
        """Return when the condition holds. It is checked for each version of the objects, so none is missed.

        every:  a text condition must hold for all objects of a list, not only for one.
        """
        changes: asyncio.Queue[tuple[Obj | None, Obj | None]] = asyncio.Queue()
        named = bool(wanted.name)
        informer = Informer(
            client,
            wanted.resource,
            namespace=wanted.namespace,
            label_selector=wanted.selector,
            field_selector=f'metadata.name={wanted.name}' if named else '',
        )
        holds = self._check(condition, named=named, every=every)
        running = tasks.start_detached('assertion', informer.run())
        try:
            await informer.synced()
            state = {key_of(obj): obj for obj in informer.store.list()}
            informer.on_change(lambda old, new: changes.put_nowait((old, new)))
            while True:
                self.objects = list(state.values())
                self.value = next(iter(self.objects), None) if named else self.objects
                if await self.call(holds, self.objects):
                    return
                self.unmet = [obj for obj in self.objects if callable(condition) or not holds([obj])]
                old, new = await changes.get()
                if new is not None:
                    state[key_of(new)] = new
                elif old is not None:
                    state.pop(key_of(old), None)
        finally:
            await tasks.stop(running)

    def _check(self, condition: Condition, *, named: bool, every: bool) -> Callable[[list[Obj]], Any]:
        if callable(condition):
            return (lambda found: found and condition(found[0])) if named else condition
        if condition.lower() in DELETED:
            return lambda found: not found
        with as_usage():
            holds = _predicate(condition)
        return lambda found: found and (all if every else any)(map(holds, found))

    def __str__(self) -> str:
        lines = [f'the last check raised {type(self._error).__name__}: {self._error}'] if self._error else []
        if self.objects is None:
            return '\n'.join(lines or [f'the last check returned {self.value!r}'])
        if len(self.objects) != 1:
            lines.append(f'{len(self.objects)} objects match' if self.objects else 'no such object exists')
        for obj in (self.unmet or self.objects)[:OBJECTS_SHOWN]:
            held = {k: obj['metadata'][k] for k in ('deletionTimestamp', 'finalizers') if k in obj['metadata']}
            lines.append(goyaml.dump({name_of(obj): {**held, 'status': status_of(obj)}}).rstrip())
        return '\n'.join(lines)
