"""Gives each new process a harmless environment, and refuses it where that is not possible.

Python starts programs by five functions: `fork_exec`, `posix_spawn`, `execve`, `system`, and uvloop's own. All others
lead to one of them. They are wrapped. A caller that has kept an unwrapped one still causes an audit event, at which the
environment can only be judged.
"""

from __future__ import annotations

import _posixsubprocess
import os
import sys
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from typing import Any

from .connections import Current, Guard, environment_as_text, wrap
from .own import ALLOW_VARIABLE, GUARD_VARIABLE

_WITH_OWN_ENVIRONMENT = ('knode.', 'kubeling.lockstep.')
"""The packages that start a pod's program, which gets the environment of its pod and nothing else."""
_is_replaced = ContextVar('is_replaced', default=False)


class ProcessHooks:
    def __init__(self, current: Current) -> None:
        self._current = current
        self.events: dict[str, Callable[..., None]] = {
            'os.exec': lambda _, argv, environment: self._judge(argv, environment, is_exec=True),
            'os.posix_spawn': lambda _, argv, environment: self._judge(argv, environment),
            'os.system': lambda line: self._judge(line, None),
        }
        wrap(_posixsubprocess, 'fork_exec', self._fork_exec)
        wrap(sys.modules.get('subprocess'), '_fork_exec', self._fork_exec)
        for name in ('posix_spawn', 'posix_spawnp'):
            wrap(os, name, self._spawn)
        wrap(os, 'execve', self._execve)
        wrap(os, 'execv', self._execv)
        wrap(os, 'system', self._system)

    def wrap_libraries(self) -> None:
        loop_class = getattr(sys.modules.get('uvloop'), 'Loop', None)
        wrap(loop_class, 'subprocess_exec', self._start_on_uvloop)
        wrap(loop_class, 'subprocess_shell', self._start_on_uvloop)

    def _checked(self, argv: Any, given: Mapping[Any, Any] | None, cwd: Any = None) -> Guard | None:
        """The guard that applies to a new process, if one does. It has no objection to the command line."""
        guard = self._current()
        if guard is None or (given is not None and environment_as_text(given).get(ALLOW_VARIABLE)):
            return None
        guard.check_command(argv, given, cwd)
        return guard

    def _replaced(self, argv: Any, given: Mapping[Any, Any] | None, cwd: Any = None) -> dict[str, str] | None:
        """The environment in place of the given one; None if no guard applies."""
        guard = self._checked(argv, given, cwd)
        return guard.make_harmless(environment_as_text(os.environ if given is None else given)) if guard else None

    def _judge(self, argv: Any, given: Mapping[Any, Any] | None, *, is_exec: bool = False) -> None:
        guard = None if _is_replaced.get() else self._checked(argv, given)
        if guard and not (is_exec and _starts_pod()):
            environment = environment_as_text(os.environ if given is None else given)
            if GUARD_VARIABLE not in environment or guard.own.is_default_in(environment):
                guard.refuse('a process with an environment from outside the test')

    def _fork_exec(self, start: Callable[..., int], *args: Any) -> int:
        argv, programs, close, kept, cwd, pairs, *others = args
        given = None if pairs is None else dict(pair.partition(b'=')[::2] for pair in pairs)
        safe = self._replaced(argv or programs, given, cwd)
        if safe is not None:
            pairs = [os.fsencode(f'{name}={value}') for name, value in safe.items()]
        return start(argv, programs, close, kept, cwd, pairs, *others)

    def _spawn(self, spawn: Callable[..., int], path: Any, argv: Any, given: Any, **options: Any) -> int:
        return spawn(path, argv, self._replaced(argv, given) or given, **options)

    def _execve(self, execute: Callable[..., None], path: Any, argv: Any, env: Any) -> None:
        execute(path, argv, env if _starts_pod() else self._replaced(argv, env) or env)

    def _execv(self, execute: Callable[..., None], path: Any, argv: Any) -> None:
        if self._current():
            os.execve(path, argv, os.environ)  # noqa: S606 — the caller's own command
        execute(path, argv)

    def _system(self, system: Callable[[Any], int], command: Any) -> int:
        safe = self._replaced(command, None)
        if safe is None:
            return system(command)
        import shlex  # noqa: PLC0415 — every guarded child would pay for it

        removed = ''.join(f'unset {name}; ' for name in os.environ.keys() - safe.keys())
        changed = ''.join(f'export {name}={shlex.quote(value)}; ' for name, value in safe.items() - os.environ.items())
        token = _is_replaced.set(True)
        try:
            return system(f'{removed}{changed}{os.fsdecode(command)}')
        finally:
            _is_replaced.reset(token)

    def _start_on_uvloop(
        self, start: Callable[..., Any], loop: object, protocol_factory: object, *argv: Any, **options: Any
    ) -> Any:
        safe = self._replaced(argv, options.get('env'), options.get('cwd'))
        return start(loop, protocol_factory, *argv, **(options if safe is None else options | {'env': safe}))


def _starts_pod() -> bool:
    frame: Any = sys._getframe()
    while frame is not None:
        if frame.f_globals.get('__name__', '').startswith(_WITH_OWN_ENVIRONMENT):
            return True
        frame = frame.f_back
    return False
