"""Start-up progress: one line per step, with what it waits for and how long."""

import asyncio
import sys
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager

from kcore.env import Env
from kcore.escaping import raw
from kcore.tasks import start_detached, stop

REDRAW_S = 0.1


class Progress:
    """Shows progress on standard error. On a terminal, the current step's line counts the seconds."""

    def __init__(self, env: Env, *, quiet: bool = False) -> None:
        self._env = env
        self._quiet = quiet
        self._began = env.clock.monotonic()
        self._live = not quiet and sys.stderr.isatty()

    @property
    def elapsed_s(self) -> float:
        return self._env.clock.monotonic() - self._began

    def say(self, text: str) -> None:
        if not self._quiet:
            self._write(f'{text}\n')

    def _write(self, text: str) -> None:
        with raw():
            sys.stderr.write('\r\033[K' if self._live else '')  # erases the line of a step that is counting
        print(text, end='', file=sys.stderr, flush=True)

    @asynccontextmanager
    async def step(self, what: str) -> AsyncIterator[None]:
        began = self._env.clock.monotonic()
        ticker = start_detached('progress', self._tick(what, began)) if self._live else None
        mark = '✗'
        try:
            yield
            mark = '✓'
        finally:
            await stop(ticker)
            self.say(f'{mark} {what}  {self._env.clock.monotonic() - began:.1f} s')

    async def wait[T](self, what: str, condition: Awaitable[T], *, timeout_s: float) -> T:
        """Show `what` until `condition` holds. Raises TimeoutError."""
        async with self.step(what), asyncio.timeout(timeout_s):
            return await condition

    async def _tick(self, what: str, began: float) -> None:
        while True:
            self._write(f'· {what} … {self._env.clock.monotonic() - began:.1f} s')
            await asyncio.sleep(REDRAW_S)
