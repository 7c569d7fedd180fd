"""A small HTTP server that says who it is and logs each request: the `hello` image.

It listens on `$POD_IP:$PORT` (default 8080) and ends cleanly on SIGTERM. `/healthz` is answered but not logged.
"""

import os
import signal
import sys
from typing import TYPE_CHECKING

from knode.standins.ending import end_at
from knode.standins.sockets import host_port, listen, plain

if TYPE_CHECKING:
    from knode.standins.answering import Answer, Request

PROBE_PATH = '/healthz'


def _answer(request: Request) -> Answer:
    if request.path == PROBE_PATH:
        return 200, b'ok\n'
    who = os.environ.get('HOSTNAME', 'nobody')
    where = os.environ.get('POD_IP', '127.0.0.1')
    status, text = (200, f'Hello from {who} at {where}') if request.path.startswith('/') else (400, 'bad request')
    print(f'{plain(request.client_address[0])} "{request.requestline}" {status}', flush=True)
    return status, f'{text}\n'.encode()


def main() -> int:
    host = os.environ.get('POD_IP', '127.0.0.1')
    asked = os.environ.get('PORT', '8080')
    if not asked.isdecimal():
        print(f'PORT must be a number, not "{asked}"', file=sys.stderr)
        return 2
    port = int(asked)
    end_at(signal.SIGTERM, saying='goodbye\n')
    with listen(port) as server:
        print(f'listening on http://{host_port(host, port)}', flush=True)
        from knode.standins.answering import serve_http  # noqa: PLC0415 — a probe waits for this slow import, unrefused

        serve_http(server, _answer, keep_alive=True)
