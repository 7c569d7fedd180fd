"""The holder's program, run by path with `python -I -S`.

Arguments are `network=NAME ids=IDS`, or `Spaces.arguments` with the namespaces that its agent still has.
Descriptor 0 is the agent's connection. Descriptor 1 is the abstract Unix socket at which the holder listens.
"""

import os
import signal
import socket
import sys

sys.path.insert(0, os.path.abspath(f'{__file__}/../../../..'))
sys.dont_write_bytecode = True

from knode.network.netns import wire  # noqa: E402
from knode.network.netns.holder import Holder  # noqa: E402
from knode.network.netns.router import Router  # noqa: E402
from knode.network.netns.spaces import (  # noqa: E402
    CLONE_NEWNET,
    CLONE_NEWUSER,
    NO_USER,
    Spaces,
    enter,
    find,
    new_network,
    this_machine,
)
from knode.node.linux import userns  # noqa: E402 — the path above has to come first
from knode.node.linux.host import close_all_but  # noqa: E402


def main() -> None:
    if os.fork():
        os._exit(0)  # the agent waits for its child, and for nothing else
    given = dict(argument.split('=', 1) for argument in sys.argv[1:])
    close_all_but(int(given.get('user', 0)), int(given.get('router', 0)))
    agent, listener = (socket.socket(fileno=os.dup(number)) for number in (0, 1))
    null = os.open(os.devnull, os.O_RDWR)
    for number in (0, 1):
        os.dup2(null, number)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # pods need it as long as they live
    machine = this_machine()  # before this process moves into the router
    try:
        holder = Holder(given['network'], machine, listener, *_namespaces(given))
    except OSError as e:
        wire.send(agent, {'error': str(e)})
        return
    holder.welcome(agent)
    holder.run()


def _namespaces(given: dict[str, str]) -> tuple[Spaces, Router]:
    """Reuse the namespaces that a process still holds, or create new ones. Raises OSError."""
    spaces = Spaces(int(given['user']), int(given['router'])) if 'router' in given else find(given['network'])
    if spaces is None:
        userns.enter(userns.UserIdMode(given['ids']))
        user = NO_USER if given['ids'] == userns.UserIdMode.ROOT else os.open('/proc/self/ns/user', os.O_RDONLY)
        spaces = Spaces(user, new_network())
        router = Router(spaces.router)
        router.begin()
        return spaces, router
    if spaces.user != NO_USER:
        enter(spaces.user, CLONE_NEWUSER)
    enter(spaces.router, CLONE_NEWNET)
    return spaces, Router(spaces.router)


if __name__ == '__main__':
    main()
