"""agnhost subcommands that answer HTTP."""

import os
from collections.abc import Callable
from threading import Event, Thread, Timer

from knode.standins.agnhost import flag
from knode.standins.answering import Answer, Request, serve_http
from knode.standins.sockets import host_port, listen

LIVE_S = 10.0
"""How long `agnhost liveness` reports health at /healthz. It answers with 500 from then on."""


def host() -> str:
    return os.environ.get('POD_IP', '127.0.0.1')


def hostname() -> bytes:
    return os.environ.get('HOSTNAME', '').encode()


def liveness(args: list[str]) -> int:
    live = Event()
    live.set()
    Timer(LIVE_S, live.clear).start()

    def answer(path: str, peer: str, headers: dict[str, str]) -> Answer:
        return (200, b'ok') if live.is_set() else (500, b'error: unhealthy')

    return serve(int(flag(args, 'port', '8080')), answer)


def serve_hostname(args: list[str]) -> int:
    name = hostname()
    return serve(int(flag(args, 'port', '9376')), lambda path, peer, headers: (200, name))


def porter(args: list[str]) -> int:
    """Answers on each port for which there is a variable `SERVE_PORT_<number>`, with its value."""
    ports = {int(k.removeprefix('SERVE_PORT_')): v for k, v in os.environ.items() if k.startswith('SERVE_PORT_')}
    threads = [Thread(target=serve, args=(port, _saying(text)), daemon=True) for port, text in ports.items()]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return 0


def _saying(text: str) -> Callable[[str, str, dict[str, str]], Answer]:
    return lambda path, peer, headers: (200, text.encode())


def serve(port: int, answer: Callable[[str, str, dict[str, str]], Answer]) -> int:
    """Serve HTTP/1.1, one request per connection.

    `answer` gets the target, the peer's ip:port and lower-case headers.
    """

    def logged(request: Request) -> Answer:
        headers = {name.lower(): value for name, value in request.headers.items()}
        status, body = answer(request.path, host_port(*request.client_address[:2]), headers)
        print(f'{request.command} {request.path} {status}', flush=True)
        return status, body

    with listen(port) as server:
        serve_http(server, logged, keep_alive=False)
