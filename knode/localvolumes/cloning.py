"""Creates a snapshot or a clone of a volume that running pods have mounted.

The helper process keeps its locks for the whole operation, and asks the agent for a pause only while it reads the
source. It sends one byte to ask, gets one when the pods have stopped, and sends another when they may go on.
"""

import asyncio
import socket

from kcore.meta.objects import Obj
from kcore.tasks import start_detached, stop
from knode.localvolumes.pauser import Pauser
from knode.localvolumes.store import Call, perform_with


async def create_from_one_moment(call: Call, pauser: Pauser) -> Obj:
    """Make a call of `operations.create`, and pause the source's pods whenever it asks. Raises OSError."""
    loop = asyncio.get_running_loop()
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.setblocking(False)
        helper = start_detached('volume helper', perform_with(call, theirs))
        try:
            while await loop.sock_recv(ours, 1):
                async with pauser.paused():
                    await loop.sock_sendall(ours, b'.')
                    await loop.sock_recv(ours, 1)
            return await helper
        except ConnectionError:  # the helper has died, and its result says how
            return await helper
        finally:
            await stop(helper)
