"""Answers to HTTP requests outside etcd's API. Each is a call too, so that it counts against the same limits."""

from collections.abc import Sequence
from typing import NamedTuple

from kcore.network.exchange import Exchange
from kcore.network.grpc.calls import Call, ClientState
from kcore.network.grpc.status import Code, GrpcError
from kcore.network.http2.fields import Field, Head

TEXT = b'text/plain; charset=utf-8'
JSON = b'application/json'


class Page(NamedTuple):
    status: int
    body: bytes
    kind: bytes = TEXT

    @property
    def headers(self) -> list[Field]:
        return [
            (b':status', b'%d' % self.status),
            (b'content-type', self.kind),
            (b'x-content-type-options', b'nosniff'),
            (b'content-length', b'%d' % len(self.body)),
        ]


NOT_FOUND = Page(404, b'404 page not found\n')
NOT_ALLOWED = Page(405, b'Method Not Allowed\n')


class PageCall(Call):
    """An HTTP request for a page such as `/health`, served as a call. Its body is discarded."""

    def __init__(self, client: ClientState, exchange: Exchange, head: Head, headers: Sequence[Field]) -> None:
        super().__init__(client, exchange, {})
        self._has_body = head.method != b'HEAD'
        self._headers = headers

    def answer(self, page: Page) -> None:
        if not self.is_closed:
            self._show(page)
            self.end()

    def _show(self, page: Page) -> None:
        self._exchange.begin([*page.headers, *self._headers])
        self.send(page.body)

    def _take(self) -> None:
        return None

    def _check_size(self) -> None:
        self._buffer.clear()

    def _only(self) -> bytes:
        return b''

    def _encode(self, message: bytes) -> bytes:
        return message if self._has_body else b''

    def _finish(self, error: GrpcError | None) -> None:
        if error is not None:
            self._show(Page(500 if error.code == Code.INTERNAL else 503, f'{error}\n'.encode()))
        self._exchange.end()
