"""`kctl proxy`: a local HTTP port for the API, which adds the kubeconfig's credentials to each request.

Source of the defaults and rules: kubectl pkg/cmd/proxy and pkg/proxy.
"""

import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click

from kclient.blocking.errors import CommandError
from kcore import imports
from kcore.ip import join_address
from kctl.verbs.lib import completing
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session

USUAL_PORT = 8001


def _filter_option[F: Callable[..., Any]](name: str, default: str, what: str) -> Callable[[F], F]:
    return click.option(name, default=default, show_default=True, help=f'{what}: regular expressions, with commas.')


@click.command('proxy', cls=Verb, context_settings={'allow_extra_args': True})  # kubectl ignores arguments
@with_session
@click.option('-p', '--port', type=click.IntRange(0, 65535), default=USUAL_PORT, help='Default: 8001; 0: any free one.')
@click.option('--address', default='127.0.0.1', show_default=True, help='Whoever reaches it acts as you.')
@click.option('-u', '--unix-socket', default='', shell_complete=completing.files, help='Listen here, not on a port.')
@click.option('--api-prefix', default='/', help='The path below which the API is served.')
@click.option('-w', '--www', default='', shell_complete=completing.files, help='Also serve the files of this folder.')
@click.option('-P', '--www-prefix', default='/static/', show_default=True, help='The path of those files.')
@_filter_option('--accept-hosts', r'^localhost$,^127\.0\.0\.1$,^\[::1\]$', 'The allowed values of the header Host')
@_filter_option('--accept-paths', '^.*', 'The allowed paths')
@_filter_option('--reject-paths', '^/api/.*/pods/.*/exec,^/api/.*/pods/.*/attach', 'The paths that are never allowed')
@_filter_option('--reject-methods', '^$', 'The methods that are not allowed')
@click.option('--disable-filter', is_flag=True, help='Pass on every request, also those that a web page causes.')
@click.option('--append-server-path', is_flag=True, help="Put the path of the server's URL before each request's.")
def command(session: Session, **options: Any) -> None:
    """Serve the API on a local port, with your credentials: `proxy --port=8080`. Runs until Ctrl-C."""
    with imports.quickly():
        import asyncio  # noqa: PLC0415 — `kctl --help` imports every verb

        from kctl.verbs.proxy.filters import RequestFilter  # noqa: PLC0415
        from kctl.verbs.proxy.relay import ApiRelay  # noqa: PLC0415
        from kctl.verbs.proxy.routes import Routes  # noqa: PLC0415

    if options['unix_socket'] and options['port'] != USUAL_PORT:
        raise CommandError('cannot set --unix-socket and --port at the same time')
    relay = ApiRelay(session.http, appends_server_path=options['append_server_path'])
    routes = Routes(relay, None if options['disable_filter'] else RequestFilter(options), options)
    _warn_of_settings(session, options)
    path = options['unix_socket']
    with _unix_listener(path) if path else _tcp_listener(options['address'], options['port']) as listener:
        say(f'Starting to serve on {path or join_address(*listener.getsockname()[:2])}')
        asyncio.run(routes.serve(listener))


def _warn_of_settings(session: Session, options: dict[str, Any]) -> None:
    if options['disable_filter'] and not options['unix_socket']:
        warn('Warning: without the filter, any web page that you open may act as you in the cluster.')
    if options['www'] and not os.path.isdir(options['www']):
        warn(f'Warning: {options["www"]} is no folder.')
    if (path := urlsplit(session.http.server).path.rstrip('/')) and not options['append_server_path']:
        warn(f"Warning: the server's URL has the path {path}, which only --append-server-path adds to requests.")


def _tcp_listener(address: str, port: int) -> socket.socket:
    """Raises CommandError."""
    host = address.strip('[]')
    try:
        found = socket.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        family, *_, place = min(found)  # IPv4, if a name has both
        return socket.create_server(place, family=family)
    except OSError as e:
        raise CommandError(f'unable to listen on {join_address(host, port)}: {e.strerror}') from None


@contextmanager
def _unix_listener(path: str) -> Iterator[socket.socket]:
    """A socket that only this user may use. It replaces an older socket, but no other file. Raises CommandError."""
    with socket.socket(socket.AF_UNIX) as listener:
        umask = os.umask(0o077)
        try:
            if Path(path).is_socket():
                os.unlink(path)
            listener.bind(path)
            listener.listen()
            own = os.stat(path)
        except OSError as e:
            raise CommandError(f'unable to listen on {path}: {e.strerror or e}') from None
        finally:
            os.umask(umask)
        try:
            yield listener
        finally:
            with suppress(FileNotFoundError):
                if os.path.samestat(own, os.stat(path)):  # a later proxy may have taken the name
                    os.unlink(path)
