"""A static file server on port 80 of the pod: the stand-in for `nginx` and `httpd`.

Where the kernel keeps ports below 1024 for root, it listens on 8080 and says so. It serves `$WEB_ROOT`, else the
directory where its image has its pages, else a page of its own; access lines have the common log format.
"""

import os
import signal
import sys
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from knode.standins.ending import end_at
from knode.standins.pages import HTTPD, NGINX
from knode.standins.sockets import listen_address


class Files(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:
        print(f'{self.client_address[0]} - - [{self.log_date_time_string()}] {format % args}', flush=True)


def pages(directory: str, index: bytes) -> Path:
    """The directory to serve. A node without mount namespaces cannot provide the image's."""
    given = os.environ.get('WEB_ROOT')
    if given or (os.path.isdir(directory)):
        return Path(given or directory)
    root = Path('html')
    root.mkdir(exist_ok=True)
    fd = os.open(root / 'index.html', os.O_WRONLY | os.O_CREAT, 0o644)
    os.write(fd, index)
    os.close(fd)
    return root


def main(site: tuple[str, bytes] = NGINX) -> int:
    try:
        return serve(80, pages(*site))
    except PermissionError:
        print('port 80 needs privilege on this host: listening on 8080', file=sys.stderr, flush=True)
        return serve(8080, pages(*site))


def httpd() -> int:
    return main(HTTPD)


def unprivileged() -> int:
    return serve(8080, pages(*NGINX))


def serve(port: int, directory: Path) -> int:
    """Serve the pages at this port. Raises PermissionError."""
    end_at(signal.SIGTERM, signal.SIGQUIT)
    family, host = listen_address()

    class Server(ThreadingHTTPServer):
        address_family = family

    with Server((host, port), partial(Files, directory=str(directory))) as server:
        server.daemon_threads = True
        server.serve_forever()
    return 0
