"""An HTTP/1.1 server that can send more than it was asked for."""

import asyncio
import contextlib
import ssl

OK = b'HTTP/1.1 200 OK\r\n'
PLAIN = OK + b'Content-Length: 5\r\n\r\nfirst'
CHUNKED = OK + b'Transfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n0\r\n\r\n'
STRAYS = {
    'response': OK + b'Content-Length: 5\r\n\r\nstray',
    'head': OK + b'Content-Length: 5\r\n\r\n',
    'line': OK,
    'byte': b'H',
    'noise': b'\0\0\0',
}


class Straying:
    """Answers `/first` with the bytes of `first`, and any other request with its path."""

    def __init__(self, first=PLAIN, authority=None):
        self.first = first
        self.writers = []
        """One for each connection so far."""
        self._tls = None
        if authority:
            self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self._tls.load_cert_chain(*authority.issue('straying', 'localhost'))

    async def __aenter__(self):
        self._server = await asyncio.start_server(self._serve, '127.0.0.1', 0, ssl=self._tls)
        self.url = f'http{"s" if self._tls else ""}://127.0.0.1:{self._server.sockets[0].getsockname()[1]}'
        return self

    async def __aexit__(self, *_):
        self._server.close()
        for writer in self.writers:
            writer.transport.abort()
        await self._server.wait_closed()

    async def _serve(self, reader, writer):
        self.writers.append(writer)
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, OSError):
            while True:
                path = (await reader.readuntil(b'\r\n\r\n')).split()[1]
                writer.write(
                    self.first if path == b'/first' else OK + b'Content-Length: %d\r\n\r\n%b' % (len(path), path)
                )
