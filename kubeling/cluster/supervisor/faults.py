"""Applies the faults of `kctl chaos` in a supervisor, which freezes and kills its children.

The supervisor is woken by a signal when a fault begins, and polls only while one is in force.
"""

import contextlib
import os
import signal
from collections.abc import Callable, Mapping

from kcore.env import Env
from kubeling.cluster.directory.faults import FaultFiles, InjectedFault, components_in, victims
from kubeling.cluster.settings.layout import Layout


class ProcessFaults:
    """A supervisor's part. It reports all faults of the cluster, and freezes and kills its own children."""

    def __init__(self, layout: Layout, env: Env, report: Callable[[str, str, str], None]) -> None:
        self._layout = layout
        self.files = FaultFiles(layout, env)
        self._report = report
        self._frozen: set[int] = set()
        self.in_force: list[InjectedFault] = []
        with contextlib.suppress(OSError):  # on a full disk the cluster still starts, and `kctl chaos` refuses
            env.disk.mkdir(self.files.folder)

    def keeps_down(self, component: str) -> bool:
        return component in victims(self.in_force, 'kill', self._layout)

    def apply(self, pids: Mapping[str, int]) -> None:
        """Read the faults, and apply them. pids: of the children that have not been reaped, by their names."""
        before = self.in_force
        self.in_force = self.files.in_force()
        for one in before:
            if one not in self.in_force:
                self._report('healed', 'fault', str(one.fault))
        for one in self.in_force:
            if one not in before:
                self._report('injected', 'fault', str(one.fault))
        frozen = {pids[name] for name in victims(self.in_force, 'freeze', self._layout) if name in pids}
        for name, pid in pids.items():
            if self.keeps_down(name):
                os.kill(pid, signal.SIGKILL)
            elif pid in frozen:
                os.kill(pid, signal.SIGSTOP)
            elif pid in self._frozen:
                os.kill(pid, signal.SIGCONT)
        self._frozen = frozen

    def heal(self, pids: Mapping[str, int]) -> None:
        """End the faults of these children, so that they can stop in order."""
        for one in self.in_force:
            if not components_in([one.fault.victim], self._layout).isdisjoint(pids):
                self.files.remove(one)
        self.apply(pids)
