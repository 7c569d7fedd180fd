"""The user's command in a run of faults, and the signals that cut the run short."""

import asyncio
import contextlib
import signal
from collections.abc import Mapping, Sequence

from kcore import tasks
from kcore.env import Env
from kcore.terminal import SIGNAL_EXIT_BASE

INTERRUPT_S = 10.0
"""The time that the command has after Ctrl-C, which it gets from the terminal. Then it gets SIGTERM."""


class Program:
    def __init__(self, words: Sequence[str], env: Env) -> None:
        self._words = words
        self._env = env
        self._signalled = asyncio.Event()
        self.may_start = asyncio.Event()
        self.is_over = asyncio.Event()
        """Set when no further fault may begin: the command has ended, a signal has come, or the run says so."""
        self.signal = 0
        """The signal that has cut the run short, if any."""
        self.code = 0
        """The command's exit code, as a shell gives it."""

    def heed_signals(self) -> None:
        """Let the first signal end the faults, and a second one the process. `kcore.terminal` makes SIGHUP a SIGINT."""
        loop = asyncio.get_running_loop()

        def stop(number: int) -> None:
            self.signal = number
            self._signalled.set()
            self.is_over.set()
            print('healing, to judge the run so far; Ctrl-C again ends it now', flush=True)
            signal.signal(number, signal.SIG_DFL)

        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, stop, number)

    async def run(self, environment: Mapping[str, str]) -> bool:
        """Run the command once it may start, unless the run is over by then. Returns whether it failed by itself."""
        await tasks.first(self.may_start.wait(), self.is_over.wait())
        if self.is_over.is_set():
            return False
        process = await self._env.processes.spawn(self._words, env=environment, stdin=0, stdout=1, stderr=2)
        try:
            await tasks.first(process.wait(), self._signalled.wait())
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(process.wait(), INTERRUPT_S if self.signal == signal.SIGINT else 0)
        finally:
            process.signal(signal.SIGTERM)
        code = await process.wait()
        self.code = code if code >= 0 else SIGNAL_EXIT_BASE - code
        self.is_over.set()
        return bool(code and not self.signal)

    def exit_code(self, *, is_clean: bool) -> int:
        """The exit code of the whole run."""
        if self.signal:
            return SIGNAL_EXIT_BASE + self.signal
        return self.code or int(not is_clean)
