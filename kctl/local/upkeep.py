"""Periodic maintenance of a running cluster: check its directory and renew its certificates."""

from __future__ import annotations

import contextlib
import os
from datetime import timedelta
from pathlib import Path

from kcore.env import Env
from kctl.local.components import Plan
from kctl.local.layout import Layout
from kctl.local.lock import exclusive
from kctl.local.pki import RENEW_BEFORE_DAYS


class Upkeep:
    def __init__(self, layout: Layout, env: Env) -> None:
        self._layout, self._env = layout, env
        self._directory = os.open(layout.data, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        self._begin, self._end = Plan(layout, env).certified()

    def place(self) -> Path:
        """Where the data directory is now."""
        return Path(os.readlink(f'/proc/self/fd/{self._directory}'))

    def look(self) -> str:
        """Renew certificates that are due. Returns why the cluster cannot go on; empty: it can."""
        if not self._env.disk.exists(self._layout.data / 'cluster.json'):
            place = self.place()
            return f'{self._layout.data} has been ' + (f'moved to {place}' if place.exists() else 'deleted')
        if not self._begin <= self._env.clock.wall() < self._end - timedelta(days=RENEW_BEFORE_DAYS):
            with contextlib.suppress(BlockingIOError), exclusive(self._layout, self._env, wait=False):
                plan = Plan(self._layout, self._env)
                plan.prepare()
                self._begin, self._end = plan.certified()
        return ''
