"""Runs a kopf operator on the test's event loop.

`kopf.operator()` cannot be used. When it ends, it cancels all tasks that are younger than itself, the cluster's too.
When it is cancelled, it schedules a SIGKILL. Source: kopf/_core/reactor/running.py of kopf 1.45.
"""

from __future__ import annotations

import asyncio
import base64
import copy
import inspect
import os
import pkgutil
import runpy
import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import Any
from weakref import WeakKeyDictionary

import kopf

from kclient import kubeconfig
from kcore.env import Env
from kcore.sim.live import LiveLoop
from kubeling.testing import systemtime
from kubeling.testing.clients.library import Library
from kubeling.testing.errors import UsageError
from kubeling.testing.machine import cancel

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
    except (AttributeError, ImportError):
        return False
    return True


def _check_release() -> None:
    """Raise UsageError if the installed kopf lacks something that this test needs."""
    if not (_has(VAULT) and _has('kopf:spawn_tasks') and 'vault' in inspect.signature(kopf.spawn_tasks).parameters):
        raise LIBRARY.refusal("cannot be given the test's credentials, so it could reach your own cluster")
    if not _has(BASETIME) and isinstance(asyncio.get_running_loop(), LiveLoop) and not systemtime.is_patched():
        raise LIBRARY.refusal('would wait for its retries in real time', 'Or give the cluster patch_time=True')


def registry_of(operator: Any) -> kopf.OperatorRegistry:
    _check_release()
    if isinstance(operator, kopf.OperatorRegistry):
        return operator
    default = kopf.get_default_registry()
    if isinstance(operator, ModuleType):
        return _part_of(default, operator)
    own = type(default)()
    kopf.set_default_registry(own)
    try:
        runpy.run_path(os.fspath(operator), run_name=Path(operator).stem)
    finally:
        kopf.set_default_registry(default)
    return own


def _part_of(registry: kopf.OperatorRegistry, module: ModuleType) -> kopf.OperatorRegistry:
    """Copy a kopf registry with only the handlers of the module's package and of the packages that it imports.

    Other tests may have loaded other ones.
    """
    if not all(hasattr(section, '_handlers') for section in vars(registry).values()):
        raise LIBRARY.refusal('does not show which handlers a module has', "Or pass the operator's file or registry")
    packages = {_package(value) for value in (module, *vars(module).values())}
    part = copy.copy(registry)
    found = set()
    for name, section in vars(registry).items():
        vars(part)[name] = own = copy.copy(section)
        own._handlers = [handler for handler in section._handlers if _package(handler.fn) in {'kopf', *packages}]
        found |= {_package(handler.fn) for handler in own._handlers}
    if not found - {'kopf'}:
        raise UsageError(f'module {module.__name__} has no kopf handlers; pass its main function or its own registry')
    return part


def _package(value: Any) -> str:
    name = value.__name__ if isinstance(value, ModuleType) else getattr(value, '__module__', None)
    return str(name).partition('.')[0]


async def operate(registry: kopf.OperatorRegistry, config: Path, options: Mapping[str, Any]) -> None:
    """Run a kopf operator until cancelled. options: arguments of `kopf.operator`."""
    access = kubeconfig.load(config, Env.real())
    stop = asyncio.Event()
    authority = base64.b64encode(access.ca_data or b'')  # before 1.42, kopf does not take PEM
    login = kopf.ConnectionInfo(
        server=access.servers[0], ca_data=authority, token=access.token, default_namespace=access.namespace
    )
    settings = options.get('settings') or kopf.OperatorSettings()
    arguments: dict[str, Any] = {'standalone': True, 'clusterwide': 'namespaces' not in options, **options}
    vault = pkgutil.resolve_name(VAULT)({'test': login})
    arguments |= {'registry': registry, 'settings': settings, 'stop_flag': stop, 'vault': vault}
    with _steady_basetime():
        with _signals_kept():
            roots = await kopf.spawn_tasks(**arguments)
        try:
            await asyncio.wait(roots, return_when=asyncio.FIRST_COMPLETED)
        finally:
            stop.set()
            await cancel(*roots)
            if 'settings' not in options:
                await asyncio.to_thread(settings.execution.executor.shutdown)
            for task in roots:
                if not task.cancelled():
                    task.result()


@contextmanager
def _signals_kept() -> Iterator[None]:
    """Restore the signal handlers that kopf replaces: Ctrl-C must end the test, not only the operator."""
    before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    yield
    for number, handler in before.items():
        if asyncio.get_running_loop().remove_signal_handler(number):
            signal.signal(number, handler)
