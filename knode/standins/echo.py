"""Stand-ins for `http-echo` and `hello-app`: servers with a fixed answer, which tutorials use to show Services."""

import os
import signal
import sys

from knode.standins.agnhost import flag
from knode.standins.agnhost.http import hostname, serve
from knode.standins.ending import end_at


def http_echo() -> int:
    """The stand-in for hashicorp/http-echo: serves `-text=…` on `-listen=:5678`."""
    end_at(signal.SIGTERM)
    args = [f'-{a}' if a.startswith('-') and not a.startswith('--') else a for a in sys.argv[1:]]
    text = flag(args, 'text', os.environ.get('ECHO_TEXT', ''))
    if not text:
        print('Missing -text option!', file=sys.stderr)
        return 127
    port = flag(args, 'listen', ':5678').rpartition(':')[2]
    return serve(int(port), lambda path, peer, headers: (200, f'{text}\n'.encode()))


def hello_app() -> int:
    """The stand-in for google-samples/hello-app: answers with its host name on `$PORT` (8080)."""
    end_at(signal.SIGTERM)
    said = f'Hello, world!\nVersion: 1.0.0\nHostname: {hostname().decode()}\n'.encode()
    return serve(int(os.environ.get('PORT', '8080')), lambda path, peer, headers: (200, said))
