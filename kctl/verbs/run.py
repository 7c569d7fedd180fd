"""`kctl run`: a single pod."""

from __future__ import annotations

from typing import Any

import click

from kclient.blocking.errors import CommandError, Lacking
from kctl.verbs.lib import makers, writing
from kctl.verbs.lib.making import create
from kctl.verbs.lib.session import Session, Verb, with_session


@click.command('run', cls=Verb)
@with_session
@click.argument('name')
@click.argument('args', nargs=-1)
@click.option('--image', required=True, help='Image of the container.')
@click.option('--image-pull-policy', default='', help='Always, IfNotPresent or Never.')
@click.option('--command', 'as_command', is_flag=True, help='What follows -- is the command, not its arguments.')
@click.option('--env', 'variables', multiple=True, help='NAME=value; may be repeated.')
@click.option('--port', type=int, help='A port of the container.')
@click.option('-l', '--labels', default='', help='a=b,c=d; run=NAME by default.')
@click.option(
    '--restart',
    default='Always',
    type=click.Choice(['Always', 'OnFailure', 'Never']),
    help='Restart policy of the pod.',
)
@click.option('-i', '--stdin', is_flag=True, hidden=True)
@click.option('-t', '--tty', is_flag=True, hidden=True)
@click.option('--attach', is_flag=True, hidden=True)
@click.option('--rm', is_flag=True, hidden=True)
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, name: str, args: tuple[str, ...], **options: Any) -> None:
    """Run an image in a pod: `run web --image=nginx`, `run job --image=busybox --restart=Never -- date`."""
    if any(options[flag] for flag in ('stdin', 'tty', 'attach', 'rm')):
        raise Lacking(
            '`run` with -i, -t, --attach or --rm is for kubectl; `kctl logs -f` and `kctl exec -it` follow a pod'
        )
    if not options['image']:
        raise CommandError('--image is required')
    create(session, writing.Writer(session, options, 'kctl-run'), makers.pod(name, args, options))
