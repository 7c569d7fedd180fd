"""Sends volumes of one store as they were at one moment.

The pods that have them are paused, the volumes are copied, and the pods go on while the copies are sent. A volume
whose copy does not fit is sent during the pause. One that no pod has is sent from where it is.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import tempfile
from collections.abc import AsyncIterator, Sequence
from typing import Protocol

from kcore.env import Env, is_full
from kcore.meta.objects import Obj
from knode.localvolumes import trees
from knode.localvolumes.operations import COPY_ATTEMPTS, SCRATCH
from knode.localvolumes.pause import POLL_S, Pause, PauseFailed, users_of
from knode.localvolumes.store import Call, Store, perform

OUTSIDER = 'something that is not paused has written to it'


class Receiver(Protocol):
    async def stream(self, name: str, call: Call) -> Obj:
        """Make a call that writes a volume's archive, pass that on, and return the call's result."""

    async def finish(self, name: str, outcome: Obj) -> None:
        """Tell how the export of a volume went. A torn one has `torn` and `why`, and a failed one has `error`."""


class Export:
    """One request for volumes."""

    def __init__(self, store: Store, receiver: Receiver, env: Env, *, pause_max_s: float) -> None:
        self._store = store
        self._receiver = receiver
        self._env = env
        self._pause_max_s = pause_max_s
        self._unpaused = ''
        """Why the pods are not paused although they should be."""

    async def run(self, names: Sequence[str]) -> None:
        """Send the volumes, in any order. Raises OSError."""
        mounted = {self._store.data(name): name for name in names}
        users = [user for node in self._store.agents() for user in users_of(node, mounted, self._env).values()]
        in_use = {mounted[volume] for user in users for volume in user.volumes}
        if in_use:
            async with self._scratch() as scratch:
                await self._send_from_one_moment(sorted(in_use), scratch)
        self._unpaused = ''
        for name in names:
            if name not in in_use:
                await self._send_in_place(name, None)

    async def _send_from_one_moment(self, names: list[str], scratch: str) -> None:
        """Begin again if a copy is torn, as when another pod has started."""
        homes = [self._store.home(name) for name in names]
        if scratch:  # what fails here is done during the pause
            await perform(*(('copy_ahead', home, scratch) for home in homes))
        for attempt in range(1, COPY_ATTEMPTS + 1):
            async with self._paused(names):
                results = await perform(*(('fingerprint', home) for home in homes))
                before = {name: result.get('fingerprint') for name, result in zip(names, results, strict=True)}
                copies = await self._copy(before, scratch) if scratch else {}
                if any(copy['torn'] for copy in copies.values()) and attempt < COPY_ATTEMPTS and not self._unpaused:
                    continue
                for name in names:
                    if name not in copies:
                        await self._send_in_place(name, before[name])
                break
        for name, copy in copies.items():
            result = await self._receiver.stream(name, ('export_copy', copy['path']))
            await self._finish(name, {'torn': copy['torn']} | result)

    async def _copy(self, before: dict[str, int | None], scratch: str) -> dict[str, Obj]:
        """Copy the volumes with these fingerprints, and return the results of those that could be copied."""
        results = await perform(*(('copy_aside', self._store.home(name), scratch, before[name]) for name in before))
        return {name: result for name, result in zip(before, results, strict=True) if 'error' not in result}

    async def _send_in_place(self, name: str, before: int | None) -> None:
        await self._finish(name, await self._receiver.stream(name, ('export', self._store.home(name), before)))

    async def _finish(self, name: str, outcome: Obj) -> None:
        if outcome.get('torn'):
            outcome['why'] = self._unpaused or OUTSIDER
        await self._receiver.finish(name, outcome)

    @contextlib.asynccontextmanager
    async def _paused(self, names: list[str]) -> AsyncIterator[None]:
        """Pause the pods during the block, but not for longer than the limit. The block also runs if that fails."""
        pause = Pause(self._store.agents(), [self._store.data(name) for name in names], self._env)

        def give_up(why: str) -> None:
            self._unpaused = why
            pause.end()

        with contextlib.ExitStack() as stack:
            stack.callback(pause.end)
            try:
                for _ in pause.begin() if self._pause_max_s else ():
                    await asyncio.sleep(POLL_S)
            except (PauseFailed, OSError) as e:
                give_up(f'its pods could not be paused: {e}')
            else:
                late = f'its pods went on after {self._pause_max_s:g} s, which is the limit in KNODE_VOLUME_PAUSE_MAX_S'
                stack.callback(asyncio.get_running_loop().call_later(self._pause_max_s, give_up, late).cancel)
            yield

    @contextlib.asynccontextmanager
    async def _scratch(self) -> AsyncIterator[str]:
        """A directory for the copies; empty if the disk is too full for one. The lock keeps `operations.sweep` away."""
        folder = self._store.root / SCRATCH
        with contextlib.ExitStack() as stack:
            try:
                folder.mkdir(0o700, exist_ok=True)
                await perform(('sweep', str(self._store.root)))
                await self._env.disk.offload(fcntl.flock, stack.enter_context(trees.opened(str(folder))), fcntl.LOCK_SH)
                own = tempfile.mkdtemp(dir=folder)
            except OSError as e:
                if not is_full(e):
                    raise
                own = ''
            try:
                yield own
            finally:
                if own:
                    await perform(('discard', own))
