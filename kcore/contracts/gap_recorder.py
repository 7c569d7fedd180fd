"""The record of what a component did not enforce. See `kcore.contracts.gaps`."""

import hashlib
from dataclasses import replace
from pathlib import Path

from kcore.contracts import gaps
from kcore.contracts.components import package_behind
from kcore.contracts.gaps import CASES_KEPT, PODS_KEPT, Gap, Occurrence
from kcore.env import Env
from kcore.loggers import LibraryLogger
from kcore.meta.objects import Obj, key_of
from kcore.statefile import Damaged

log = LibraryLogger('kcore.gaps')


class GapRecorder:
    """Writes the first few objects with each kind of gap to the component's file. Later ones cost no write."""

    def __init__(
        self, env: Env, directory: Path | None, *, traced: bool = False, collection: Path | None = None
    ) -> None:
        self._env = env
        self._directory = directory
        """None for a component that was started without a place for its list. It records nothing."""
        self._traced = traced
        self._collection = collection
        """The directory of the run that has started this cluster. It gets a copy, which outlives the cluster."""
        self._written: dict[Gap, Occurrence] = {}
        """What this process has recorded. It replaces the examples of an earlier process."""

    def record(self, gap: Gap, obj: Obj) -> None:
        """Record that an object has a gap. If the disk refuses, the next one with that gap tries again."""
        known = self._written.get(gap, Occurrence())
        if len(known.pods) >= PODS_KEPT or key_of(obj) in known.pods:
            return
        if gap is not Gap.REMOVED_VERSIONS and package_behind(obj):  # the pod is the cluster's, not the user's
            return
        self._write(gap, replace(known, pods=[*known.pods, key_of(obj)]))

    def record_case(self, gap: Gap, case: str, subject: str) -> None:
        """Record one of the differences that a gap groups. Only the first subject of a case costs a write.

        case: a fixed sentence that says what has happened, and what to do.
        subject: to what it has happened, such as `Ingress default/web`.
        """
        known = self._written.get(gap, Occurrence())
        if case not in known.cases and len(known.cases) < CASES_KEPT:
            self._write(gap, replace(known, cases={**known.cases, case: subject}))

    def _write(self, gap: Gap, found: Occurrence) -> None:
        if self._directory is None:
            return
        occurrence = replace(found, time=self._env.clock.wall().timestamp(), traced=self._traced)
        try:
            if self._collection and self._env.disk.exists(self._collection):  # else that run has ended
                copy = self._collection / f'node-{hashlib.sha256(bytes(self._directory)).hexdigest()[:16]}'
                self._add(copy, gap, occurrence)
            self._add(self._directory, gap, occurrence)
        except (OSError, Damaged) as e:  # a damaged file stays, so that no reader takes the list for complete
            log.error('cannot record a gap', gap=gap.value, objects=[*found.pods, *found.cases.values()], err=str(e))
            return
        self._written[gap] = occurrence

    def _add(self, directory: Path, gap: Gap, occurrence: Occurrence) -> None:
        self._env.disk.mkdir(directory)
        gaps.save(self._env.disk, directory, gaps.load(self._env.disk, directory) | {gap: occurrence})
