"""Decides in the supervisor when a backup is due, and starts the program `kubeling.cluster.archives.backup` for it."""

import math
import os
import subprocess
from collections.abc import Callable
from datetime import datetime

from kcore import cron, own_code
from kcore.env import Env
from kubeling.cluster.directory.backup_journal import Journal
from kubeling.cluster.settings.layout import Layout

CATCH_UP_S = 60.0
"""The delay from a start until a missed backup is made, so that the nodes are up by then."""
RETRY_S = 300.0
"""The pause after an attempt that has written no file."""


class Scheduler:
    def __init__(self, layout: Layout, env: Env, report: Callable[[str, str, str], None]) -> None:
        self._layout = layout
        self._env = env
        self._report = report
        self._schedule = cron.parse(layout.settings.backup_schedule) if layout.settings.backup_schedule else None
        self._child: subprocess.Popen[bytes] | None = None
        self._before = Journal.load(layout, env) if self._schedule else Journal()
        """The journal before the last attempt."""
        self._last = now = env.clock.wall()
        self._extra_s = env.clock.monotonic() + CATCH_UP_S
        """When a backup is made outside the schedule."""
        if self._before.attempted and not self._before.error:
            last = datetime.fromisoformat(self._before.attempted)
            if last <= now and not self._passed(last, now):  # a time in the future says nothing: a clock was wrong
                self._last = last
                self._extra_s = math.inf

    def tick(self) -> str:
        """Start or conclude a backup; call it every few seconds.

        Always returns '', since no backup ends the cluster.
        """
        try:
            if self._child is not None and self._child.poll() is not None:
                self._child = None
                self._conclude()
            if self._schedule is not None and self._child is None and self._is_due():
                self._last = self._env.clock.wall()
                self._extra_s = math.inf
                self._before = Journal.load(self._layout, self._env)
                self._child = self._start()
        except OSError as e:
            self._extra_s = self._env.clock.monotonic() + RETRY_S
            self._report('failed', 'backup', str(e))
        return ''

    def _is_due(self) -> bool:
        now = self._env.clock.wall()
        self._last = min(self._last, now)  # the clock was set back
        return self._passed(self._last, now) or self._env.clock.monotonic() >= self._extra_s

    def _passed(self, last: datetime, now: datetime) -> bool:
        following = self._schedule.next(last) if self._schedule else None
        return following is not None and following <= now

    def _start(self) -> subprocess.Popen[bytes]:
        arguments = (str(self._layout.data), str(os.getpid()), self._before.attempted)
        with self._layout.log('backup').open('ab') as log:
            return subprocess.Popen(  # noqa: S603 — this installation
                own_code.command('kubeling.cluster.archives.backup', *arguments),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def _conclude(self) -> None:
        """Check how the backup went.

        The journal has to tell, because the supervisor drops its children's exit codes.
        """
        journal = Journal.load(self._layout, self._env)
        if journal.made[-1:] == self._before.made[-1:]:
            self._extra_s = self._env.clock.monotonic() + RETRY_S
        if journal.attempted == self._before.attempted:
            self._report('failed', 'backup', f'it could not begin; see {self._layout.log("backup")}')
        elif journal.error:
            self._report('failed', 'backup', journal.error)
