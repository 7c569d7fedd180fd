"""The name server of a command that runs as a pod. It knows no name, and notes those that it is asked for."""

import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from kcore.env.readiness import watch_readable
from kcore.ip import IPV4
from kubeling.cluster.settings.layout import LOCALHOST


@contextmanager
def name_server(asked: Callable[[str], None]) -> Iterator[int]:
    """Serve during the block, which gets the port. `asked` gets `NAME:53` for each lookup."""
    with socket.socket(IPV4.domain, socket.SOCK_DGRAM) as server:
        server.bind((LOCALHOST, 0))
        watcher = watch_readable(server, lambda: _answer(server, asked))
        try:
            yield server.getsockname()[1]
        finally:
            watcher.close()


def _answer(server: socket.socket, asked: Callable[[str], None]) -> None:
    from dns.rcode import NXDOMAIN  # noqa: PLC0415 — slow, and most commands look up nothing

    from knode.network.dns import messages  # noqa: PLC0415

    try:
        data, client = server.recvfrom(messages.UDP_BYTES_MAX, socket.MSG_DONTWAIT)
    except BlockingIOError:
        return
    query = messages.parse(data)
    if isinstance(query, messages.Query):
        server.sendto(messages.failure(query.request, NXDOMAIN), client)
        if query.type != 'AAAA':  # it comes with a query for the type A
            asked(f'{query.name}:53')
