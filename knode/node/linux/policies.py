"""Applies NetworkPolicies to traced pods, which have no router that could do it.

Each agent writes the permits of its isolated pods into a folder that the cluster's nodes on the machine share. Whoever
dials for a client reads them there: a tracer, an agent that relays, or the ingress. So the rules hold without an agent.
Other programs of the machine ask nobody, so a pod's tracer also checks the clients that arrive.
"""

import os
import socket

from kcore.ip import IPV4
from kcore.statefile import Damaged, verify_checksum
from knode.node.linux import host, loopback
from knode.node.linux.loopback import AddressMap, Endpoint
from knode.node.linux.permits import API_CLIENT, EGRESS, INGRESS, Permits, is_permitted, node_of, permits_from_json

PROTOCOL_NAMES: dict[int, str] = {socket.SOCK_STREAM: 'TCP', socket.SOCK_DGRAM: 'UDP'}
UNLISTED_BACKENDS = '*'
"""The text of a relayed frontend's link if it has too many backends to list. The agent alone then checks them."""
PARSED_MAX = 1_024
"""The most files whose permits one process keeps in memory."""


def file_name(pod: str, direction: str) -> str:
    """The name of the file with the permits of the pod at this address.

    Tracers outlive an upgrade, so a new format needs a new name.
    """
    return f'{pod}-{direction}.json'


def relayed_link(protocol: str, frontend: Endpoint) -> str:
    """The name of the link that lists the backends to which an agent relays a frontend. See `RouteLinks`."""
    return f'{frontend[0]}:{frontend[1]}-{protocol}'


def masquerade_link(frontend: Endpoint) -> str:
    """The name of the link which says that the backends of a direct frontend see the node in their client's place."""
    return f'{frontend[0]}:{frontend[1]}-masqueraded'


class TracedPolicies:
    """Answers from the files of one folder. All addresses are those that the cluster shows."""

    def __init__(self, folder: str, addresses: AddressMap) -> None:
        """With an empty `folder`, everything is allowed."""
        self._folder = folder
        self._addresses = addresses
        self._parsed: dict[str, tuple[object, Permits]] = {}
        """The permits of each file, after what identifies that version of it."""

    def are_in_use(self) -> bool:
        """Whether a policy has ever isolated a pod. If not, a caller can save all other questions."""
        return os.access(self._folder, os.F_OK)

    def restrict_clients_of(self, pod: str) -> bool:
        return self._permits(pod, INGRESS) is not None

    def let_out(self, client: str, protocol: str, server: Endpoint) -> bool:
        """Whether the client's egress rules allow a new connection or flow."""
        address, port = server
        return address == client or is_permitted(self._permits(client, EGRESS), address, protocol, port)

    def let_in(self, client: str, protocol: str, server: Endpoint) -> bool:
        """Whether the server's ingress rules allow a new connection or flow."""
        pod, port = server
        if not IPV4.is_address(pod) or is_permitted(self._permits(pod, INGRESS), client, protocol, port):
            return True
        if client in {pod, node_of(pod), API_CLIENT}:
            return True
        try:  # a pod on the machine's network has no mark, and is restricted in neither sandbox
            return not loopback.is_marked(self._addresses.real(pod))
        except OSError:  # no descriptor is left
            return False

    def _permits(self, pod: str, direction: str) -> Permits | None:
        """A pod's permits; None if it is not isolated. A file that cannot be read permits nothing."""
        if not self._folder:
            return None
        path = f'{self._folder}/{file_name(pod, direction)}'
        try:
            status = os.stat(path)
            version = status.st_ino, status.st_mtime_ns, status.st_size
            parsed = self._parsed.get(path)
            if parsed is None or parsed[0] != version:
                if len(self._parsed) >= PARSED_MAX:
                    self._parsed.clear()
                parsed = version, permits_from_json(verify_checksum(host.read_file(path))['permits'])
                self._parsed[path] = parsed
        except FileNotFoundError:
            self._parsed.pop(path, None)
            return None
        except OSError, Damaged, KeyError:
            return frozenset()
        return parsed[1]
