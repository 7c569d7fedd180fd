"""What `kctl url` and the node agents of a machine agree on: which ports of 127.0.0.1 lead to which Services."""

from collections.abc import Iterable
from typing import NamedTuple

from kcore.meta.objects import Obj, spec_of
from kcore.statefile import Damaged

URL_ADDRESS = '127.0.0.1'
"""The only address that HTTP proxies usually exempt and that WSL2 forwards."""
FORMAT = 1


class ServiceUrl(NamedTuple):
    """A port of the machine, and the port of a Service that it was given to."""

    port: int
    service: str = ''
    """The Service's `namespace/name`; empty for a spare port."""
    name: str = ''
    number: int = 0
    """The name and the number that the Service's port had when its URL was last asked for."""

    def port_of(self, service: Obj) -> Obj | None:
        """The TCP port that it leads to now: the one with the same name, or else with the same number."""
        ports = tcp_ports(service)
        named = (port for port in ports if port.get('name', '') == self.name)
        numbered = (port for port in ports if port['port'] == self.number)
        return next(named, None) or next(numbered, None)


def tcp_ports(service: Obj) -> list[Obj]:
    """The ports of a Service that can have a URL."""
    spec = spec_of(service)
    ports = () if spec.get('type') == 'ExternalName' else spec.get('ports') or ()
    return [port for port in ports if port.get('protocol', 'TCP') == 'TCP']


def to_state(urls: Iterable[ServiceUrl]) -> Obj:
    return {'format': FORMAT, 'urls': [url._asdict() for url in urls]}


def from_state(state: Obj) -> list[ServiceUrl]:
    """The URLs in the content of their file. Raises Damaged."""
    if state.get('format') != FORMAT:
        raise Damaged('the file of the URLs has a format that this release does not know')
    return [ServiceUrl(**url) for url in state['urls']]
