"""Mistakes that show only at the end of a test: a forgotten `await` or `with`, and a name that matched nothing.

`awaited` and `entered` decorate the methods of an object that has a `Ledger` as `_ledger`.
"""

import functools
import inspect
from collections.abc import Callable, Coroutine, Hashable, Iterable
from types import MethodType, TracebackType
from typing import Any, NamedTuple, NoReturn, cast

from kcore.env.simulated.loop import CURRENT_HOST
from kubeling.testing.errors import UsageError, is_plumbing

Problem = Callable[[], str]
"""A function that says what is wrong with a name, or returns an empty text if the name has matched something."""


class Block:
    """A context manager that knows whether it was entered, and names the right statement if it gets a wrong one."""

    def __init__(self, manager: Any, name: str) -> None:
        self._manager = manager
        self._name = name
        self.is_async = hasattr(manager, '__aenter__')
        self.is_used = False

    def __enter__(self) -> Any:
        self._use(fits=not self.is_async)
        return self._manager.__enter__()

    def __exit__(self, *error: object) -> Any:
        return self._manager.__exit__(*error)

    async def __aenter__(self) -> Any:
        self._use(fits=self.is_async)
        return await self._manager.__aenter__()

    async def __aexit__(self, *error: object) -> Any:
        return await self._manager.__aexit__(*error)

    def __await__(self) -> NoReturn:
        self._refuse()

    def _use(self, *, fits: bool) -> None:
        if not fits:
            self._refuse()
        self.is_used = True

    def _refuse(self) -> NoReturn:
        self.is_used = True
        raise UsageError(f'write `{"async with" if self.is_async else "with"}` before {self._name}()')


class _Call(NamedTuple):
    name: str
    result: Block | Coroutine[Any, Any, Any]
    site: TracebackType | None

    @property
    def is_used(self) -> bool:
        if isinstance(self.result, Block):
            return self.result.is_used
        return inspect.getcoroutinestate(self.result) != inspect.CORO_CREATED

    def abandon(self) -> UsageError:
        if isinstance(self.result, Block):
            return UsageError(f'{self.name}() had no effect, because no `with` or `async with` block used it')
        self.result.close()
        return UsageError(f'{self.name}() was never awaited; write `await` before it')


class Ledger:
    """The calls and names of one cluster that may still turn out to be mistakes."""

    def __init__(self, allowed: Iterable[str] = ()) -> None:
        self.allowed = set(allowed)
        """Names that may match nothing. `*` stands for all."""
        self._calls: list[_Call] = []
        self._names: dict[Hashable, tuple[str, Problem, TracebackType | None]] = {}

    def note_call(self, name: str, result: Block | Coroutine[Any, Any, Any]) -> None:
        if not CURRENT_HOST.get():  # an operator may be halfway through its calls when the test ends
            while self._calls and self._calls[-1].is_used:
                self._calls.pop()
            self._calls.append(_Call(name, result, _call_site()))

    def require(self, name: str, problem: Problem) -> None:
        """Raise AssertionError if the name has matched nothing so far."""
        error = self._error(name, problem)
        if error:
            raise error

    def require_by_the_end(self, scope: Hashable, name: str, problem: Problem) -> None:
        """Like `require`, but at the end of the test. Any thread may call it."""
        if (scope, name) not in self._names and not self.allowed & {name, '*'}:
            self._names[scope, name] = name, problem, _call_site()

    def _error(self, name: str, problem: Problem) -> AssertionError | None:
        if self.allowed & {name, '*'} or not (text := problem()):
            return None
        return AssertionError(f'{text}\nIf that is intended, call cluster.allow_unmatched({name!r}) first.')

    def close(self, failure: BaseException | None) -> None:
        """Raise the first mistake, and forget all. If the test has failed already, add unused calls to its error."""
        calls = self._calls
        names = self._names
        self._calls = []
        self._names = {}
        errors: list[Exception] = [call.abandon().with_traceback(call.site) for call in calls if not call.is_used]
        if failure is None:
            for name, problem, site in list(names.values()):
                error = self._error(name, problem)
                if error:
                    errors.append(error.with_traceback(site))
        first = failure or next(iter(errors), None)
        if first:
            for other in errors:
                if other is not first:
                    first.add_note(f'{_place(other)}{other}')
            if failure is None:
                raise first


def _call_site() -> TracebackType | None:
    """A traceback that ends at the caller's own line."""
    frame = inspect.currentframe()
    while frame and is_plumbing(frame):
        frame = frame.f_back
    return TracebackType(None, frame, frame.f_lasti, frame.f_lineno) if frame else None


def _place(error: Exception) -> str:
    site = error.__traceback__
    return f'{site.tb_frame.f_code.co_filename}:{site.tb_lineno}: ' if site else ''


class _Awaited(functools.partial[Any]):
    """An async method that records each coroutine it returns, to detect a missing `await`.

    It is a `partial`, so that `inspect.iscoroutinefunction` sees through it.
    """

    def __get__(self, owner: object, _: type | None = None) -> Any:
        return self if owner is None else MethodType(self, owner)

    def __call__(self, owner: Any, /, *args: Any, **options: Any) -> Any:
        coroutine = self.func(owner, *args, **options)
        owner._ledger.note_call(self.func.__name__, coroutine)
        return coroutine


def awaited[F: Callable[..., Any]](method: F) -> F:
    """Decorate an async method, so that a test fails if it calls the method and never awaits the result."""
    return cast('F', functools.update_wrapper(_Awaited(method), method))


def entered[F: Callable[..., Any]](method: F) -> F:
    """Decorate a method, so that a test fails if it never enters the context manager that the method returns."""

    @functools.wraps(method)
    def call(owner: Any, /, *args: Any, **options: Any) -> Block:
        block = Block(method(owner, *args, **options), method.__name__)
        owner._ledger.note_call(method.__name__, block)
        return block

    return cast('F', call)
