"""Sends volumes of one store as they were at one moment.

The pods that have them are paused, the volumes are copied, and the pods go on while the copies are sent. A volume
whose copy does not fit is sent during the pause. One that no pod has is sent from where it is.
"""

import contextlib
import tempfile
from collections.abc import AsyncIterator, Sequence
from typing import Protocol

from kcore import filelocks
from kcore.env import Env, is_full
from kcore.meta.objects import Obj
from knode.localvolumes import roots, trees
from knode.localvolumes.operations import COPY_ATTEMPTS, SCRATCH, Source
from knode.localvolumes.pauser import Pauser
from knode.localvolumes.store import Call, VolumeStore, run_operations

OUTSIDER = 'something that is not paused has written to it'


class Receiver(Protocol):
    """The destination of exported volumes."""

    async def stream(self, name: str, call: Call) -> Obj:
        """Run an operation that writes a volume's archive, forward the archive, and return the operation's result."""

    async def finish(self, name: str, outcome: Obj) -> None:
        """Tell how the export of a volume went. A torn one has `torn` and `why`, and a failed one has `error`."""


class Export:
    """Sends the volumes of one export request."""

    def __init__(self, store: VolumeStore, receiver: Receiver, env: Env, *, pause_max_s: float) -> None:
        self._store = store
        self._receiver = receiver
        self._env = env
        self._pause_max_s = pause_max_s
        self._sources: dict[str, Source] = {}

    async def run(self, names: Sequence[str], hand_made: roots.Selection | None = None) -> None:
        """Send the volumes, in any order. The hand-made ones are sent together, as `roots.NAME`. Raises OSError."""
        self._sources = {name: self._store.home(name) for name in names}
        others = {}
        if hand_made is not None:
            self._sources[roots.NAME] = hand_made
            others = dict.fromkeys(hand_made.mounted, roots.NAME)
        pauser = Pauser(self._store, names, self._env, limit_s=self._pause_max_s, others=others)
        if pauser.in_use:
            async with self._scratch() as scratch:
                await self._send_from_one_moment(pauser, scratch)
        for name in self._sources:
            if name not in pauser.in_use:
                await self._finish(name, await self._send_in_place(name, None))

    async def _send_from_one_moment(self, pauser: Pauser, scratch: str) -> None:
        """Send the mounted volumes. Begin again if one changes while it is copied, as when another pod starts."""
        names = pauser.in_use
        sources = [self._sources[name] for name in names]
        if scratch:  # what fails here is done during the pause
            await run_operations(*(('copy_ahead', source, scratch) for source in sources))
        for attempt in range(1, COPY_ATTEMPTS + 1):
            async with pauser.paused():
                results = await run_operations(*(('fingerprint', source) for source in sources))
                before = {name: result.get('fingerprint') for name, result in zip(names, results, strict=True)}
                copies = await self._copy(before, scratch) if scratch else {}
                if any(copy['torn'] for copy in copies.values()) and attempt < COPY_ATTEMPTS and not pauser.failure:
                    continue
                for name in names:
                    if name not in copies:
                        outcome = await self._send_in_place(name, before[name])
                        await self._finish(name, outcome, pauser.failure)
                break
        for name, copy in copies.items():
            result = await self._receiver.stream(name, ('export_copy', copy['path']))
            await self._finish(name, {'torn': copy['torn']} | result, pauser.failure)

    async def _copy(self, before: dict[str, int | None], scratch: str) -> dict[str, Obj]:
        """Copy the volumes with these fingerprints, and return the results of those that could be copied."""
        results = await run_operations(*(('copy_aside', self._sources[name], scratch, before[name]) for name in before))
        return {name: result for name, result in zip(before, results, strict=True) if 'error' not in result}

    async def _send_in_place(self, name: str, before: int | None) -> Obj:
        return await self._receiver.stream(name, ('export', self._sources[name], before))

    async def _finish(self, name: str, outcome: Obj, pause_failure: str = '') -> None:
        if outcome.get('torn'):
            outcome['why'] = pause_failure or OUTSIDER
        source = self._sources[name]
        if isinstance(source, roots.Selection):
            outcome['paths'] = {folder: list(ways) for folder, ways in source.found.items()}
        await self._receiver.finish(name, outcome)

    @contextlib.asynccontextmanager
    async def _scratch(self) -> AsyncIterator[str]:
        """A directory for the copies; empty if the disk is too full for one. The lock keeps `operations.sweep` away."""
        folder = self._store.root / SCRATCH
        with contextlib.ExitStack() as stack:
            try:
                folder.mkdir(0o700, exist_ok=True)
                await run_operations(('sweep', str(self._store.root)))
                fd = stack.enter_context(trees.opened(str(folder)))
                await self._env.disk.offload(lambda: filelocks.lock(fd, shared=True))
                own = tempfile.mkdtemp(dir=folder)
            except OSError as e:
                if not is_full(e):
                    raise
                own = ''
            try:
                yield own
            finally:
                if own:
                    await run_operations(('discard', own))
