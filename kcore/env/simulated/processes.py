"""There are no child processes in the simulation; a component that needs one gets the error of a missing program."""

import errno
import os
from collections.abc import Sequence
from typing import Any

from kcore.env.processes import Process


class NoProcesses:
    def run_queue_s(self) -> float:
        return 0.0

    async def spawn(self, argv: Sequence[str], **_: Any) -> Process:
        """Always raise FileNotFoundError."""
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), argv[0])
