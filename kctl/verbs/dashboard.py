"""`kctl dashboard`: open the dashboard in a browser, signed in as the kubeconfig's user."""

import contextlib
import threading
import webbrowser
from urllib.parse import urlencode

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore import imports
from kctl.verbs.lib.session import Session, Verb, say, with_session


@click.command('dashboard', cls=Verb)
@with_session
@click.option('--port', type=click.IntRange(0, 65535), help='Local port; 0 is any free one. Default: 8440, if free.')
@click.option('--browser/--no-browser', default=True, help='Open a browser, or only print the link.')
def command(session: Session, port: int | None, browser: bool) -> None:
    """Open the dashboard, signed in with your kubeconfig. Runs until Ctrl-C."""
    with imports.quickly():
        import asyncio  # noqa: PLC0415

        from kctl.verbs.lib.gateway import Gateway  # noqa: PLC0415

    try:
        session.http.raw('GET', '/ui/')
    except ApiError as e:
        raise CommandError(
            f"{session.http.server} serves no dashboard at /ui/, as only Kubeling's API server can: {e}"
        ) from None
    session.http.get('/api')  # bad credentials are reported here, not in the browser
    acting_as = tuple(pair for pair in session.http.headers if pair[0].startswith('Impersonate-'))
    scope = {'namespace': session.namespace} if session.flags.namespace or session.namespace != 'default' else {}

    async def serve() -> None:
        gateway = Gateway(session.config, acting_as)
        async with gateway.listening(port) as base:
            say(f'Dashboard: {base}/ui/#{urlencode({"token": gateway.token, **scope})}')
            say('The link grants your permissions until you press Ctrl-C. Do not share it.')
            if browser:
                link = f'{base}/ui/#{urlencode({"code": gateway.new_code(), **scope})}'
                threading.Thread(target=webbrowser.open, args=(link,), daemon=True).start()
            await asyncio.Event().wait()

    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(serve())
