"""`kctl version`: of this program, and of the server."""

import click

from kclient.blocking.errors import CommandError
from kcore import KUBERNETES, __version__
from kctl.verbs.lib.session import Session, Verb, say, with_session


def _client_version() -> dict[str, str]:
    import platform  # noqa: PLC0415 — only the long forms name it

    major, minor, _ = KUBERNETES.split('.')
    return {
        'major': major,
        'minor': minor,
        'gitVersion': f'v{KUBERNETES}',
        'kubelingVersion': __version__,
        'pythonVersion': platform.python_version(),
        'platform': platform.platform(),  # it runs `uname`, and searches the interpreter's file
    }


@click.command('version', cls=Verb)
@with_session
@click.option('--client', is_flag=True, help='Do not ask the server.')
@click.option('-o', '--output', default='', help='yaml or json.')
def command(session: Session, client: bool, output: str) -> None:
    """Print the client's and the server's version."""
    if output not in ('', 'yaml', 'json'):
        raise CommandError("--output must be 'yaml' or 'json'")
    theirs = None if client else session.http.get('/version')
    if output:
        from kctl import printers  # noqa: PLC0415 — the plain form needs no printer

        both = {'clientVersion': _client_version()} | ({'serverVersion': theirs} if theirs else {})
        click.echo(printers.to_yaml(both) if output == 'yaml' else printers.to_json(both), nl=False)
        return
    say(f'Client Version: v{KUBERNETES}')
    if theirs:
        say(f'Server Version: {theirs.get("gitVersion")}')
    say(f'Kubeling Version: {__version__}')
