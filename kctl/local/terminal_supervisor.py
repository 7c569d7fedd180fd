"""The supervisor of `kctl cluster server`, which runs a third of a cluster in a terminal, with a narrator."""

from __future__ import annotations

import asyncio
import os
import signal
from dataclasses import dataclass
from functools import partial

from kcore import imports, log
from kctl.local.child import detach
from kctl.local.supervisor import Supervisor

NARRATOR = 'narrator'


@dataclass
class TerminalSupervisor(Supervisor):
    _narrator: int = 0
    """The id of the process that prints what happens in the cluster; 0 if none runs."""

    def _start_all(self) -> None:
        super()._start_all()
        self._narrator = self._fork(NARRATOR, self._narrate)

    def _narrate(self) -> int:
        detach()
        with imports.quickly():
            from kctl.local.narrator import narrate  # noqa: PLC0415 — the components must not inherit its imports

        log.setup(NARRATOR, level='error')  # the warnings of a client say in many lines what it says in one
        asyncio.run(narrate(self.layout, self.env, partial(self.report, '', '')))
        return 0

    def _reaped(self, pid: int, code: int) -> None:
        if pid == self._narrator:
            self._narrator = 0
            if not self._stopping:
                self.report('died', NARRATOR, 'so this terminal now reports only its own components')
        super()._reaped(pid, code)

    def _stop_all(self) -> None:
        if self._narrator:
            os.kill(self._narrator, signal.SIGKILL)
        self.report('', '', 'this machine stops; the others take over its pods')
        super()._stop_all()
