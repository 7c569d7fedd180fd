"""The holder: a small process that owns the namespaces of one cluster's pods on this machine, for all agents together.

It keeps the namespaces of private nodes, and no state per pod. It ends when no agent is connected and no process of a
pod keeps the namespaces.
"""

import contextlib
import os
import selectors
import socket
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from kcore import linux
from knode.network.netns import wire
from knode.network.netns.netlink import NETLINK_SOCK_DIAG
from knode.network.netns.router import PROBE_ADDRESS, Router
from knode.network.netns.spaces import CLONE_NEWNET, NO_USER, Spaces, enter, keepers


class Holder:
    """Answers the agents' requests for namespaces and sockets.

    `secondary` has the second address of a pod or node. It is sent only if there is one: earlier holders refuse it.
    """

    def __init__(self, name: str, machine: str, listener: socket.socket, spaces: Spaces, router: Router) -> None:
        self._name = name
        self._machine = machine
        self._listener = listener
        self._spaces = spaces
        self._router = router
        self._probed = False
        self._nodes: dict[str, tuple[list[str], int]] = {}
        """The addresses and the namespace of each private node, by name."""
        self._agents: set[socket.socket] = set()
        self._keepers: set[int] = set()
        """Descriptors of the processes that kept the namespaces alive while no agent was connected."""
        self._selector = selectors.DefaultSelector()
        self._selector.register(listener, selectors.EVENT_READ, self._accept)
        self._orders: dict[str, Callable[..., list[int]]] = {
            'add': self._add,
            'join': self._join,
            'leave': self._leave,
            'sockets': self._sockets,
            'probe': self._probe,
            'ipv6': self._ipv6,
            'node': self._node,
            'find node': self._find_node,
        }

    def welcome(self, agent: socket.socket) -> None:
        """Accept an agent, and send it the descriptors of the namespaces."""
        try:
            wire.send(agent, {'ok': {'user': self._spaces.user != NO_USER}}, self._spaces.descriptors)
        except OSError:  # it has gone already
            agent.close()
            return
        self._agents.add(agent)
        self._selector.register(agent, selectors.EVENT_READ, self._serve)

    def run(self) -> None:
        """Serve until the namespaces are unused."""
        while self._agents or self._keepers or self._look():
            for key, _ in self._selector.select():
                key.data(key.fileobj)

    def _look(self) -> bool:
        """Watch the processes that keep the namespaces alive, so that their exits wake the holder.

        True if any exist.
        """
        for pid in keepers(self._name, self._machine):
            with contextlib.suppress(ProcessLookupError):
                process = linux.open_process(pid)
                self._keepers.add(process)
                self._selector.register(process, selectors.EVENT_READ, self._ended)
        return bool(self._keepers)

    def _ended(self, process: int) -> None:
        self._keepers.discard(process)
        self._selector.unregister(process)
        os.close(process)

    def _accept(self, listener: socket.socket) -> None:
        agent, _ = listener.accept()
        self._selector.register(agent, selectors.EVENT_READ, self._meet)

    def _meet(self, agent: socket.socket) -> None:
        """Check a new client.

        It must belong to this user and see the machine's root directory, which no container does.
        """
        self._selector.unregister(agent)
        try:
            _, descriptors = wire.receive(agent)
        except OSError, EOFError, ValueError:
            descriptors = []
        trusted = any(os.path.samestat(os.fstat(fd), os.stat('/')) for fd in descriptors)
        trusted = trusted and wire.user_of(agent) == os.geteuid()
        for fd in descriptors:
            os.close(fd)
        if trusted:
            self.welcome(agent)
        else:
            agent.close()

    def _serve(self, agent: socket.socket) -> None:
        try:
            order, descriptors = wire.receive(agent)
        except OSError, EOFError:
            self._selector.unregister(agent)
            self._agents.discard(agent)
            agent.close()
            return
        found: list[int] = []
        try:
            found = self._orders[order.pop('order')](*descriptors, **order)
            answer: dict[str, Any] = {'ok': {}}
        except OSError as e:
            answer = {'error': str(e)}
        except (KeyError, TypeError) as e:
            answer = {'error': f'no such order: {e}'}
        with contextlib.suppress(OSError):  # the next turn finds it gone
            wire.send(agent, answer, found)
        for fd in (*found, *descriptors):
            os.close(fd)

    def _add(self, *, address: str, secondary: Sequence[str] = ()) -> list[int]:
        pod = self._router.add([address, *secondary])
        return [pod, *self._inside(pod, _port_monitors)]

    def _node(self, offered: int | None = None, *, name: str, address: str, secondary: Sequence[str] = ()) -> list[int]:
        """Keep a node's namespace: the known one, the one of its agent or of its running pods, or else a new one."""
        addresses = [address, *secondary]
        if name in self._nodes and self._nodes[name][0] != addresses:  # the node has registered anew
            self._router.leave(self._nodes[name][0])
            os.close(self._nodes.pop(name)[1])
        for other in [n for n, (ips, _) in self._nodes.items() if ips == addresses]:  # a podCIDR is reused
            self._nodes[name] = self._nodes.pop(other)
        if name not in self._nodes:
            if offered is not None:
                self._router.join(addresses, offered)
            found = self._router.find(address, self._shims()) if offered is None else os.dup(offered)
            self._nodes[name] = addresses, self._router.add(addresses) if found is None else found
        return self._find_node(name=name)

    def _shims(self) -> Iterator[int]:
        """The processes that keep the namespaces alive. They are searched for only when the first is needed."""
        yield from keepers(self._name, self._machine)

    def _find_node(self, *, name: str) -> list[int]:
        if name not in self._nodes:
            raise OSError(f'node {name} has no network of its own on this machine')
        return [os.dup(self._nodes[name][1])]

    def _ipv6(self) -> list[int]:
        self._router.enable_ipv6()
        return []

    def _probe(self) -> list[int]:
        if not self._probed:
            os.close(self._router.add([PROBE_ADDRESS]))
            self._probed = True
        return []

    def _join(self, pod: int, *, address: str, secondary: Sequence[str] = ()) -> list[int]:
        self._router.join([address, *secondary], pod)
        return self._inside(pod, _port_monitors)

    def _leave(self, *, address: str, secondary: Sequence[str] = ()) -> list[int]:
        self._router.leave([address, *secondary])
        return []

    def _sockets(self, inside: int = NO_USER, *, family: int, kind: int, protocol: int, count: int) -> list[int]:
        """Create sockets in the router's namespace, or in the pod's namespace that came with the request."""

        def make() -> list[int]:
            return [socket.socket(family, kind, protocol).detach() for _ in range(min(count, wire.DESCRIPTORS_MAX))]

        return make() if inside == NO_USER else self._inside(inside, make)

    def _inside(self, pod: int, make: Callable[[], list[int]]) -> list[int]:
        enter(pod, CLONE_NEWNET)
        try:
            return make()
        finally:
            enter(self._spaces.router, CLONE_NEWNET)


def _port_monitors() -> list[int]:
    """The descriptors with which `knode.network.netns.listening` watches the current network namespace."""
    files = filter(os.path.exists, (f'/proc/thread-self/net/{name}' for name in ('sockstat', 'sockstat6', 'dev')))
    counts = [os.open(file, os.O_RDONLY | os.O_CLOEXEC) for file in files]
    return [*counts, socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG).detach()]
