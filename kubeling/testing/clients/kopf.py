"""Runs a kopf operator on the test's event loop.

`kopf.operator()` cannot be used. When it ends, it cancels all tasks that are younger than itself, the cluster's too.
When it is cancelled, it schedules a SIGKILL. Source: kopf/_core/reactor/running.py of kopf 1.45.
"""

import asyncio
import base64
import inspect
import logging
import pkgutil
import signal
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import AsyncExitStack, ExitStack, contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from weakref import WeakKeyDictionary

import kopf

from kclient import kubeconfig
from kcore.env import Env
from kcore.sim.live import LiveLoop
from kubeling.guard.discovery import API_NAMES
from kubeling.testing import systemtime
from kubeling.testing.beside import OPERATOR, Operator, with_advice
from kubeling.testing.clients import kopf_handlers
from kubeling.testing.clients.kubernetes import default_configurations_kept
from kubeling.testing.clients.library import Library
from kubeling.testing.errors import OUTSIDE_A_POD, UsageError, users_line
from kubeling.testing.machine import cancel
from kubeling.testing.threads import DaemonThreads

GRACE_S = 30.0
"""The time that handlers without `async` have to return at the end, as a pod has by default."""
CLEANUP_GRACES = 10
"""Async handlers have this many times as long, because their time is virtual."""
ERRORS_SHOWN = 4
PROGRESSION = 'kopf._core.actions.progression'
BASETIME = f'{PROGRESSION}:_get_basetime'
VAULT = 'kopf._cogs.structs.credentials:Vault'
LIBRARY = Library('kopf', '1.40', '1.45')
_basetimes: WeakKeyDictionary[asyncio.AbstractEventLoop, datetime] = WeakKeyDictionary()
_running: set[object] = set()
_undo = ExitStack()


@contextmanager
def _steady_basetime() -> Iterator[None]:
    """Replace kopf's base time, which follows the real clock and would make its retry delays take real time."""
    if not _running and _has(BASETIME):
        progression = pkgutil.resolve_name(PROGRESSION)
        _undo.callback(setattr, progression, '_get_basetime', progression._get_basetime)
        progression._get_basetime = partial(_basetime, progression._get_basetime)
    key = object()
    _running.add(key)
    try:
        yield
    finally:
        _running.remove(key)
        if not _running:
            _undo.close()


def _basetime(real: Callable[[], datetime]) -> datetime:
    loop = asyncio.get_running_loop()
    return _basetimes.setdefault(loop, real()) if isinstance(loop, LiveLoop) and not systemtime.is_patched() else real()


def _has(name: str) -> bool:
    """Whether the installed kopf has this `module:attribute`."""
    try:
        pkgutil.resolve_name(name)
    except AttributeError, ImportError:
        return False
    return True


def _check_release() -> None:
    """Raise UsageError if the installed kopf lacks something that this test needs."""
    if not (_has(f'{VAULT}.populate') and 'vault' in inspect.signature(kopf.spawn_tasks).parameters):
        raise LIBRARY.refusal("cannot be given the test's credentials, so it could reach your own cluster")
    if not _has(BASETIME) and isinstance(asyncio.get_running_loop(), LiveLoop) and not systemtime.is_patched():
        raise LIBRARY.refusal(
            'would wait for its retries in real time', with_advice('Or give the cluster patch_time=True.')
        )


class _Errors(logging.Handler):
    """The errors that kopf logs for one operator. kopf retries a failed handler for ever, and raises nothing."""

    def __init__(self, operator: Operator, *, has_own_login: bool) -> None:
        super().__init__(logging.ERROR)
        self._operator = operator
        self._has_own_login = has_own_login
        self._latest: dict[str, None] = {}

    def emit(self, record: logging.LogRecord) -> None:
        if not logging.root.handlers and logging.lastResort:  # which prints only the records that have no handler
            logging.lastResort.handle(record)
        if OPERATOR.get() is not self._operator:
            return
        text = record.getMessage()
        self._latest.pop(text, None)
        self._latest[text] = None
        if len(self._latest) > ERRORS_SHOWN:
            del self._latest[next(iter(self._latest))]
        error = record.exc_info[1] if record.exc_info else None
        is_login = record.name == 'kopf.activities.authentication'
        # kopf's own logins try the account of a pod, and go on without it.
        if error and (self._has_own_login if is_login else OUTSIDE_A_POD.search(text)):
            failure = UsageError(with_advice(text))
            failure.__cause__ = error
            self._operator.fail(failure)

    def __str__(self) -> str:
        return '\n'.join(self._latest)


@contextmanager
def _errors_noted(operator: Operator, registry: kopf.OperatorRegistry) -> Iterator[None]:
    activities = getattr(getattr(registry, '_activities', None), '_handlers', ())
    has_own_login = any(one.activity.value == 'authentication' and not one._fallback for one in activities)
    errors = _Errors(operator, has_own_login=has_own_login)
    operator.troubles = errors.__str__
    logging.getLogger('kopf').addHandler(errors)
    try:
        yield
    finally:
        logging.getLogger('kopf').removeHandler(errors)


def _vault(config: Path) -> Any:
    """An empty vault, so that kopf logs in. A login that finds nothing, or a pod's account, gets the test's cluster."""
    access = kubeconfig.load(config, Env.real())
    authority = base64.b64encode(access.ca_data or b'')  # before 1.42, kopf does not take PEM
    of_test = kopf.ConnectionInfo(
        server=access.servers[0], ca_data=authority, token=access.token, default_namespace=access.namespace
    )

    class Vault(pkgutil.resolve_name(VAULT)):  # type: ignore[misc]
        async def populate(self, logins: Mapping[str, Any]) -> None:
            usable = {name: login for name, login in logins.items() if urlsplit(login.server).hostname not in API_NAMES}
            await super().populate(usable or {'test': of_test})

    return Vault()


@contextmanager
def _registry_of(source: Any, operator: Operator) -> Iterator[kopf.OperatorRegistry]:
    if isinstance(source, kopf.OperatorRegistry):
        yield source
        return
    if not kopf_handlers.shows_handlers():
        raise LIBRARY.refusal('does not show which handlers a module has', operator.advice)
    with ExitStack() as stack:
        try:
            registry = stack.enter_context(kopf_handlers.loaded(source))
        except UsageError:
            raise
        except Exception as e:  # such as a metric or a port that the file has taken in an earlier test
            e.add_note(operator.advice)
            raise
        yield registry


async def operate(source: Any, config: Path, options: Mapping[str, Any]) -> None:
    """Run a kopf module, file or registry until cancelled. options: arguments of `kopf.operator`."""
    _check_release()
    operator = OPERATOR.get()
    assert operator is not None
    stop = asyncio.Event()
    threads = DaemonThreads()
    arguments: dict[str, Any] = {'standalone': True, **options, 'stop_flag': stop, 'vault': _vault(config)}
    if namespace := arguments.pop('namespace', None):
        arguments['namespaces'] = [*arguments.get('namespaces', ()), namespace]
    arguments.setdefault('clusterwide', not arguments.get('namespaces'))
    if not arguments.get('settings'):
        arguments['settings'] = kopf.OperatorSettings()
        arguments['settings'].execution.executor = threads
    async with AsyncExitStack() as stack:
        stack.push_async_callback(arguments['vault'].close)  # kopf does that only after a successful clean-up
        stack.callback(threads.shutdown)
        stack.enter_context(default_configurations_kept())
        arguments['registry'] = stack.enter_context(_registry_of(source, operator))
        stack.enter_context(_errors_noted(operator, arguments['registry']))
        stack.enter_context(_steady_basetime())
        with _signals_kept():
            roots = await kopf.spawn_tasks(**arguments)
        try:
            await asyncio.wait(roots, return_when=asyncio.FIRST_COMPLETED)
        finally:
            stop.set()
            await _stop(roots, threads, operator)
            for task in roots:
                if not task.cancelled():
                    task.result()


async def _stop(roots: Collection[asyncio.Task[Any]], threads: DaemonThreads, operator: Operator) -> None:
    """Stop kopf as a signal does. Raises UsageError where only SIGKILL would end its process."""
    for task in roots:
        task.cancel()
    for _ in range(CLEANUP_GRACES):
        _, pending = await asyncio.wait(roots, timeout=GRACE_S)
        if not pending or threads.unfinished:  # beside a thread, the time is real
            break
    if not pending and await threads.become_idle(GRACE_S):
        return
    frames = sys._current_frames()
    places = sorted({users_line(frames.get(thread)) for thread in threads.busy_threads} - {''})
    what = f'a handler without `async` still runs at {", ".join(places)}' if places else 'its handlers still run'
    error = UsageError(with_advice(f'the operator does not stop: {what}\n{operator.troubles()}'.rstrip()))
    threads.abandon(error)
    await cancel(*roots)
    raise error


@contextmanager
def _signals_kept() -> Iterator[None]:
    """Restore the signal handlers that kopf replaces: Ctrl-C must end the test, not only the operator."""
    before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    yield
    for number, handler in before.items():
        if asyncio.get_running_loop().remove_signal_handler(number):
            signal.signal(number, handler)
