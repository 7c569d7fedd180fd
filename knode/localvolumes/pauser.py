"""An agent's pauses of pods (`knode.localvolumes.pause`), which have a time limit."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterable, Mapping

from kcore.env import Env
from knode.localvolumes.pause import POLL_S, PauseFailed, PodPause, users_of
from knode.localvolumes.store import VolumeStore


class Pauser:
    """Pauses the pods of all agents of a store for one copy of some volumes, which may take several attempts."""

    def __init__(
        self, store: VolumeStore, names: Iterable[str], env: Env, *, limit_s: float, others: Mapping[str, str] = {}
    ) -> None:
        """Find the running pods that have mounted these volumes.

        limit_s: the longest pause; 0 never pauses. others: paths outside the store, each with a name. Raises OSError.
        """
        self._store = store
        self._env = env
        self._limit_s = limit_s
        mounted = {store.data(name): name for name in names} | dict(others)
        users = [user for node in store.agents() for user in users_of(node, mounted, env).values()]
        self.in_use = sorted({mounted[volume] for user in users for volume in user.volumes})
        """The names of the requested volumes that running pods have mounted."""
        self._paths = [path for path, name in mounted.items() if name in self.in_use]
        self.failure = '' if limit_s else 'its pods are not paused, because KNODE_VOLUME_PAUSE_MAX_S is 0'
        """Why the pods run although they should be paused. After a failure they are not paused again."""

    @contextlib.asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Pause the pods during the block, but not for longer than the limit. The block also runs if that fails."""
        with contextlib.ExitStack() as stack:
            if not self.failure:
                await self._begin(stack)
            yield

    async def _begin(self, stack: contextlib.ExitStack) -> None:
        pause = PodPause(self._store.agents(), self._paths, self._env)
        stack.callback(pause.end)

        def give_up(why: str) -> None:
            self.failure = why
            pause.end()

        try:
            for _ in pause.begin():
                await asyncio.sleep(POLL_S)
        except (PauseFailed, OSError) as e:
            give_up(f'its pods could not be paused: {e}')
        else:
            late = f'its pods went on after {self._limit_s:g} s, which is the limit in KNODE_VOLUME_PAUSE_MAX_S'
            stack.callback(asyncio.get_running_loop().call_later(self._limit_s, give_up, late).cancel)
