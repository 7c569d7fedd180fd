"""Keeps data that is derived from a cached resource, such as an index, up to date by the changes alone."""

from collections.abc import Callable

from kapi.storage.entries import CacheEntry
from kapi.storage.resource import ResourceCache
from kapi.storage.scans import ENTRY_ROWS, cost_of
from kcore.pacing import run_in_slices
from kcore.steps import Steps, at_once

APPLY_ROWS = 16
"""The cost of updating the derived data for one object, besides decoding it, in the unit of `kcore.steps`."""


class ChangeFollower:
    """Reports each changed object of a resource to a function, when the derived data is needed. Writes pay nothing.

    The function gets the key and the current entry, or None for a deleted object. Versions in between are skipped.
    """

    def __init__(self, resource: ResourceCache, apply: Callable[[str, CacheEntry | None], None]) -> None:
        self._resource = resource
        self._apply = apply
        self._loads = -1
        self._changes = -1
        """The resource's counter of changes when `_pending` was last extended."""
        self._applied: dict[str, int] = {}
        """The revision of each object that the function has got."""
        self._pending: dict[str, None] = {}
        """The keys that may have changed since, the next one last. All concurrent catch-ups share this work."""

    @property
    def is_behind(self) -> bool:
        return self._changes != self._resource.changes or bool(self._pending)

    async def catch_up(self) -> None:
        """Report all changes, with pauses if there are many. The derived data is current until the next `await`."""
        if self.is_behind:
            await run_in_slices(self._steps())

    def catch_up_at_once(self) -> None:
        """Report all changes without a pause. It suits a caller that cannot wait, if another has caught up lately."""
        if self.is_behind:
            at_once(self._steps())

    def _steps(self) -> Steps[None]:
        while self.is_behind:
            self._note_changes()
            if not self._pending:
                return
            key, _ = self._pending.popitem()
            entry = self._resource.entries.get(key)
            if entry is None:
                if key in self._applied:
                    self._apply(key, None)
                    del self._applied[key]
            elif entry.rv != self._applied.get(key):
                self._apply(key, entry)
                self._applied[key] = entry.rv
            yield ENTRY_ROWS if entry is None else APPLY_ROWS + cost_of(entry)

    def _note_changes(self) -> None:
        resource = self._resource
        if self._changes == resource.changes:
            return
        events = resource.history.latest(resource.changes - self._changes)
        if self._loads != resource.loads:
            # After the restore of a backup, a revision may stand for another content.
            self._applied = dict.fromkeys(self._applied, -1)
            events = None
        keys = [*self._applied, *resource.entries] if events is None else [event.entry.key for event in events]
        self._pending.update(dict.fromkeys(reversed(keys)))
        self._loads = resource.loads
        self._changes = resource.changes
