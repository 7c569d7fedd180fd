"""Periodic maintenance of a running cluster: check its directory and renew its certificates."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from kcore.env import Env
from kctl.local.components import Plan
from kctl.local.layout import ClusterError, Layout
from kctl.local.lock import exclusive


class Directory:
    """A data directory that may be moved or deleted."""

    def __init__(self, layout: Layout, env: Env) -> None:
        self._layout, self._env = layout, env
        self._directory = os.open(layout.data, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)

    def place(self) -> Path:
        """Where the data directory is now."""
        return Path(os.readlink(f'/proc/self/fd/{self._directory}'))

    def loss(self) -> str:
        """Whether the directory was moved or deleted, as a sentence; empty if it is still in place."""
        if self._env.disk.exists(self._layout.data / 'cluster.json'):
            return ''
        if (place := self.place()) == self._layout.data:
            return f'{place / "cluster.json"} has been deleted'
        return f'{self._layout.data} has been ' + (f'moved to {place}' if place.exists() else 'deleted')


class Upkeep(Directory):
    def __init__(self, layout: Layout, env: Env) -> None:
        super().__init__(layout, env)
        self._begin, self._end = Plan(layout, env).fresh()

    def look(self) -> str:
        """Renew certificates that are due. Returns why the cluster cannot go on; empty: it can."""
        if loss := self.loss():
            return loss
        if not self._begin <= self._env.clock.wall() < self._end:
            with contextlib.suppress(BlockingIOError, ClusterError), exclusive(self._layout, self._env, wait=False):
                plan = Plan(Layout.load(self._layout.data, self._env) or self._layout, self._env)
                plan.prepare()
                self._begin, self._end = plan.fresh()
        return ''
