"""`kctl exec POD -- COMMAND`: run a program in a container. The exit code is the program's."""

from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from kctl.verbs.lib import completing, flags, streams
from kctl.verbs.lib.containers import default_container, valid_container
from kctl.verbs.lib.session import Session, Verb, warn, with_session
from kctl.verbs.lib.targets import named
from kctl.verbs.lib.workloads import for_connections, pods_of


@click.command('exec', cls=Verb, context_settings={'ignore_unknown_options': False, 'allow_interspersed_args': True})
@with_session
@click.argument('args', nargs=-1, shell_complete=completing.pods)
@click.option('-c', '--container', default='', help='Name of the container.')
@click.option('-i', '--stdin', is_flag=True, help='Pass standard input on.')
@click.option('-t', '--tty', is_flag=True, help='Allocate a TTY.')
@click.option('-q', '--quiet', is_flag=True, help='Print only the output of the program.')
def command(session: Session, args: tuple[str, ...], **options: Any) -> int:
    """Run a command in a container: `exec hello-x -- ls -l`, `exec -it deploy/hello -- sh`."""
    before_dashes = click.get_current_context().meta.get(flags.BEFORE_DASHES, len(args))
    if before_dashes == 0:
        raise CommandError('pod, type/name or --filename must be specified')
    if before_dashes > 1:
        raise CommandError('exec [POD] [COMMAND] is not supported anymore. Use exec [POD] -- [COMMAND] instead')
    if len(args) < 2:
        raise CommandError('you must specify at least one command for the container')
    pod = _pod(session, args[0])
    container = valid_container(pod, options['container'] or default_container(pod, quiet=options['quiet']))
    tty = streams.can_use_tty(stdin=options['stdin'], asked=options['tty'])
    code = streams.connect(session, pod, container, streams.Streams(options['stdin'], tty), args[1:])
    if code:
        warn(f'command terminated with exit code {code}')
    return code


def _pod(session: Session, text: str) -> Obj:
    target = named(session, [text], default_kind='pods')[0]
    obj = session.http.get(target.path)
    if target.known.resource == PODS:
        return obj
    return min(pods_of(session, obj, target.label), key=for_connections)
