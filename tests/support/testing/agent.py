"""A stand-in for the part of a node agent that connects to private addresses."""

import re
import socketserver
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf

CLOSED_PORT = 81
"""The port at which no pod listens."""


@contextmanager
def agent(folder: Path) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yields its `HOST:PORT` and a client's credentials. Each pod answers a line with its address and that line."""
    authority = Authority(folder, Env.real())
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.file)
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_cert_chain(*authority.ensure(Leaf('agent', 'agent', serves=('127.0.0.1',))))

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(OSError), tls.wrap_socket(self.request, server_side=True) as connection:
                host, port = re.match(rb'POST /connect/(\S+)/http/(\d+) ', connection.recv(4096)).groups()
                if int(port) == CLOSED_PORT:
                    connection.sendall(b'HTTP/1.1 502 Bad Gateway\r\nContent-Length: 7\r\n\r\nrefused')
                    return
                connection.sendall(b'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n')
                connection.sendall(b'%s:%s got %s' % (host, port, connection.recv(4096)))

    with socketserver.ThreadingTCPServer(('127.0.0.1', 0), Handler) as server:
        serving = threading.Thread(target=server.serve_forever, args=(0.01,))
        serving.start()
        try:
            files = *authority.ensure(Leaf('client', 'client')), authority.file
            yield f'127.0.0.1:{server.server_address[1]}', tuple(map(str, files))
        finally:
            server.shutdown()
            serving.join()
