"""The ports of a node's pods. Agents of other machines listen there, so that programs of those machines reach the pods.

An offer is the JSON array `[source, [[protocol, ip, port], ...]]`. It replaces the earlier offer of its source.
A source is NAMESPACE/ID.
A pod with a network of its own offers the ports at which it listens. Other pods offer those that they or their
Services declare. A traced node with a private address also offers its node ports, host ports and API.
"""

from collections.abc import Callable, Iterable, Iterator

import orjson

from kcore.ip import IPRange, ip_address
from kcore.meta.objects import Obj, is_pod_finished, status_of
from kcore.meta.podresources import long_running
from knode.network.mesh.frames import BadFrame
from knode.network.proxy.model import Frontend

PORTS_MAX = 1_024
"""Most ports in one offer. Further ports are reached only from pods and through Services."""


class Offers:
    """The ports of this node's pods that are announced to other agents."""

    def __init__(self) -> None:
        self._by_source: dict[str, bytes] = {}
        self.on_change: Callable[[bytes], None] = lambda offer: None

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._by_source.values())

    def set(self, source: str, frontends: Iterable[Frontend]) -> None:
        ports = [(f.protocol, f.ip, f.port) for f in sorted(frontends)[:PORTS_MAX]]
        offer = orjson.dumps([source, ports])
        before = self._by_source.pop(source, None)
        if ports:
            self._by_source[source] = offer
        if self._by_source.get(source) != before:
            self.on_change(offer)


def decode(offer: bytes, pods: IPRange) -> tuple[str, list[Frontend]]:
    """Parse an offer into its source and ports, without addresses outside the sender's podCIDR. Raises BadFrame."""
    try:
        source, ports = orjson.loads(offer)
        frontends = [Frontend(str(protocol), str(ip), int(port)) for protocol, ip, port in ports[:PORTS_MAX]]
        return str(source), [f for f in frontends if ip_address(f.ip) in pods and 0 < f.port < 65536]
    except (ValueError, TypeError, KeyError) as e:
        raise BadFrame(f'an offer cannot be read: {e}') from e


def of_pod(pod: Obj) -> Iterator[Frontend]:
    address = status_of(pod).get('podIP')
    node = status_of(pod).get('hostIP')
    if address and not is_pod_finished(pod):
        for container in long_running(pod['spec']):
            for port in container.get('ports') or ():
                yield Frontend(port.get('protocol') or 'TCP', address, port['containerPort'])
                if node and port.get('hostPort'):  # `decode` drops it unless the node has a private address
                    yield Frontend(port.get('protocol') or 'TCP', node, port['hostPort'])


def of_service(node: str, service: Obj) -> Iterator[Frontend]:
    for port in service['spec'].get('ports') or ():
        if port.get('nodePort'):
            yield Frontend(port.get('protocol') or 'TCP', node, port['nodePort'])


def of_slice(node: str, piece: Obj) -> Iterator[Frontend]:
    endpoints = piece.get('endpoints') if piece.get('addressType') == 'IPv4' else ()
    for endpoint in endpoints or ():
        if endpoint.get('nodeName') == node:
            for port in piece.get('ports') or ():
                if port.get('port'):
                    yield Frontend(port.get('protocol') or 'TCP', endpoint['addresses'][0], port['port'])
