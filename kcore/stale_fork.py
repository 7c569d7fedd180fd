"""Importing this module rescues a fork of a supervisor of release 0.2.1 whose files have been replaced.

Such a supervisor imports a single API server or store member only in the fork that restarts it. That fork would mix the
modules of two releases, so it executes `kctl.local` in a new interpreter instead. No other process is affected.

This must be the first import of what such a fork loads, and it may import nothing that differs between the releases.
"""

from __future__ import annotations

import contextlib
import inspect
import os
import sys
from collections.abc import Mapping
from typing import Any

_ENTRY_POINTS = (('kctl.local.child', 'become'), ('kctl.local.single_process', 'main'))
"""The modules and functions of release 0.2.1 in which a fork becomes one component, or all of them."""


def _execute(arguments: Mapping[str, Any]) -> None:
    """Continue the call that has these arguments in a new interpreter, with the same process id and descriptors."""
    import pickle  # noqa: PLC0415 — no other process needs it

    from kcore.linux import memory_file  # noqa: PLC0415 — both releases have it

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


if 'kctl.local.child' in sys.modules:
    for _caller in inspect.stack(context=0):
        if (_caller.frame.f_globals.get('__name__'), _caller.function) in _ENTRY_POINTS:
            _execute(_caller.frame.f_locals)
