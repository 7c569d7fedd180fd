"""A component of a test cluster as a machine that can fail."""

import asyncio
from contextvars import Context
from typing import Any, cast

from kcore import routine, tasks
from kcore.env.simulated.loop import CURRENT_HOST
from kcore.loggers import SOURCE
from kcore.sim.live import LiveLoop
from kubeling.cluster.supervisor.hosting import ComponentTask
from kubeling.testing.clock import Duration, live_loop, seconds
from kubeling.testing.errors import ClusterFailed
from kubeling.testing.world import Network, World


async def end_tasks(host: str) -> None:
    """Cancel what a component or an operator has left running."""
    loop = asyncio.get_running_loop()
    if isinstance(loop, LiveLoop):
        left = [task for task in loop.tasks_of(host) if task is not asyncio.current_task()]
        await cancel(*left)


async def cancel(*running: asyncio.Task[Any]) -> None:
    live = [task for task in running if task.cancel()]
    if live:
        await asyncio.wait(live)


class Machine:
    """A component that can fail. Faults take effect at once, and `heal` ends all of them."""

    def __init__(self, world: World, name: str, address: str) -> None:
        self._world = world
        self.name = name
        self.address = address
        self.env = world.env(address)
        self._net = cast('Network', self.env.net)
        self._host = f'{name} {id(self)}'
        self._component = ComponentTask(name)
        self._hung = False
        self.ready = self._component.ready

    async def _serve(self) -> None:
        """Run until cancelled, and set `ready` on the way."""
        raise NotImplementedError

    def crash(self) -> None:
        """Cut the power. The machine stays off until `restart` or `heal`."""
        if self._component.current is not None:
            self._net.down = True
            self._world.switch.kill(self.address)
            self._resume()
            self._component.cancel()
            self._power_off()
            self._world.clock.note_change()

    def restart(self) -> None:
        """Boot, after a crash if the machine is running."""
        self.crash()
        self.boot()

    def hang(self) -> None:
        """Stop as by SIGSTOP: connections stay open, and nothing answers."""
        if self._component.current is not None:
            self._pause(True)
            self._hung = True
            self._world.clock.note_change()

    def partition(self) -> None:
        """Cut the machine off from all others. It keeps running."""
        self._world.switch.isolate(self.address)
        self._world.clock.note_change()

    def slow(self, delay: Duration = '1s') -> None:
        """Delay all that the machine sends or receives."""
        self._world.switch.lag_s[self.address] = seconds(delay)
        self._world.clock.note_change()

    def fill_disk(self) -> None:
        self._set_disk(full=True)
        self._world.clock.note_change()

    def heal(self) -> None:
        self._set_disk(full=False)
        self._reconnect()
        self.boot()

    def boot(self) -> None:
        self._world.clock.note_change()
        if self._component.current is None:
            Context().run(self._start)

    def _start(self) -> None:
        world = self._world
        CURRENT_HOST.set(self._host)
        loop = asyncio.get_running_loop()
        if isinstance(loop, LiveLoop):
            loop.shuffled.add(self._host)
        SOURCE.set((self.name, world.clock.wall))
        if world.shape.time == 'virtual' and world.shape.skip_idle:
            routine.ACTIVITY.set(world.clock.activity)
        self._component.start(self._run)

    async def _run(self) -> None:
        self._net.down = False
        try:
            await self._serve()
        except Exception as e:
            if asyncio.current_task() is self._component.current:  # a crashed machine may fail while it ends
                failure = ClusterFailed(f'{self.name} failed: {str(tasks.causes(e)[0]) or repr(e)}')
                failure.__cause__ = e
                self._world.clock.fail(failure)

    async def close(self) -> None:
        self._reconnect()
        await self._component.close()
        self._world.switch.kill(self.address)
        await end_tasks(self._host)

    def _reconnect(self) -> None:
        self._resume()
        self._world.switch.lag_s.pop(self.address, None)
        self._world.switch.heal(self.address)

    def _resume(self) -> None:
        if self._hung:
            self._hung = False
            self._pause(False)

    def _pause(self, paused: bool) -> None:
        loop = live_loop('hang()')
        (loop.pause if paused else loop.resume)(self._host)

    def _power_off(self) -> None:
        """Discard the state that a power cut would lose. Subclasses with such state override this."""

    def _set_disk(self, *, full: bool) -> None:
        """Fill or free the disk, if the machine has one."""
