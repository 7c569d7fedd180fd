"""Keeps a supervisor's fork from mixing two releases after the files were replaced, as by `pip install -U`.

A supervisor imports a single API server or store member only in the fork that starts it. After an upgrade, that fork
has the old release's common modules, and would add the new release's server. So it executes `kctl.local` in a new
interpreter instead. No other process is affected.

Today's supervisor calls `restart_stale_fork` itself. Those of 0.2.1 and 0.3.0 do not, so importing this module makes
the call too. It must therefore be the first import of what such a fork loads, and it may import nothing that differs
between the releases. The single process of 0.4.0 makes the call too late, so `pod_ends` makes it for that process.
"""

from __future__ import annotations

import contextlib
import inspect
import os
import runpy
import sys
from collections.abc import Mapping
from typing import Any

import kcore

_ENTRY_POINTS = (
    ('kubeling.cluster.supervisor.child', 'become'),
    ('kubeling.cluster.supervisor.single_process', 'main'),
    ('kctl.local.child', 'become'),
    ('kctl.local.single_process', 'main'),
)
"""The modules and functions in which a fork becomes one component, or all of them. The last two are those of 0.2.1."""


def are_replaced() -> bool:
    """Whether the installed release is not the one that this process has loaded."""
    try:
        installed: str = runpy.run_path(kcore.__file__)['__version__']
    except FileNotFoundError:  # an environment of another Python has its packages in another folder
        return True
    return installed != kcore.__version__


def restart_stale_fork() -> None:
    """Go on in a new interpreter, if this is a supervisor's fork and the installed release is not the loaded one."""
    if not any(module in sys.modules for module, _ in _ENTRY_POINTS):
        return
    if not are_replaced():
        return
    for caller in inspect.stack(context=0):
        if (caller.frame.f_globals.get('__name__'), caller.function) in _ENTRY_POINTS:
            _execute(caller.frame.f_locals)


def _execute(arguments: Mapping[str, Any]) -> None:
    """Continue the call that has these arguments in a new interpreter, with the same process id and descriptors."""
    import pickle  # noqa: PLC0415 — no other process needs it

    from kcore.linux import memory_file  # noqa: PLC0415 — all these releases have it

    if 'line' in arguments:
        call = 'host', arguments['components'], arguments['line'].fileno()
    else:
        call = 'become', arguments['component'], arguments['ready']
    request = memory_file('request')  # other users can read a command line, and a flag may have a password
    os.pwrite(request, pickle.dumps((arguments['layout'].data, *call)), 0)
    for descriptor in os.listdir('/proc/self/fd'):  # the fork has closed all that it does not need
        with contextlib.suppress(OSError):  # that of the list itself
            os.set_inheritable(int(descriptor), True)
    os.execv(sys.executable, [sys.executable, '-P', '-m', 'kctl.local', str(request)])  # noqa: S606 — this installation


if kcore.__version__ in ('0.2.1', '0.3.0'):  # their forks restart here, in the middle of an import
    from kcore import hidden_bundle

    hidden_bundle.restore()
restart_stale_fork()
