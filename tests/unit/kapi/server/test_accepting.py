"""What the listening sockets do when `accept` fails."""

import asyncio
import errno

import pytest

from kapi.flow.turns import LoopBudget
from kapi.server.listener import ListeningSockets
from kcore import tasks
from kcore.env.accepting import RETRY_S
from kcore.sim import World


class FailingOnce:
    """A network with one listening socket, which notes the time of each `accept` and fails the first."""

    address = ('127.0.0.1', 1)

    def __init__(self, code):
        self.code = code
        self.times = []
        self.retried = asyncio.Event()

    async def bind(self, *_, **__):
        return [self]

    async def accept(self):
        self.times.append(asyncio.get_running_loop().time())
        if len(self.times) == 1:
            raise OSError(self.code, 'failed')
        self.retried.set()
        await asyncio.Event().wait()

    def close(self):
        pass


@pytest.mark.parametrize(('code', 'pause_s'), [(errno.ECONNABORTED, 0), (errno.EMFILE, RETRY_S)])
def test_accepting_pauses_for_a_failure_of_the_server_but_not_for_a_client_that_left(code, pause_s):
    async def main():
        net = FailingOnce(code)
        sockets = ListeningSockets(listener=None, tls=None, turns=LoopBudget(lambda: 0))
        await sockets.open(net, *net.address)
        running = tasks.start_detached('acceptor', sockets.run())
        await net.retried.wait()
        await tasks.stop(running)
        assert net.times[1] - net.times[0] == pytest.approx(pause_s, abs=RETRY_S / 10)  # of virtual time

    World(1).run(main())
