"""`kctl scale`: the number of replicas, through the scale subresource."""

from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.objects import spec_of, status_of
from kctl.verbs.lib import flags, writing
from kctl.verbs.lib.session import Session, Verb, with_session
from kctl.verbs.lib.targets import Target, objects
from kctl.verbs.lib.watching import states
from kubeling.text.durations import parse_seconds


@click.command('scale', cls=Verb)
@with_session
@flags.ARGS
@flags.FILES
@flags.SELECTOR
@flags.ALL
@click.option('--replicas', type=int, required=True, help='The new number of replicas.')
@click.option('--current-replicas', type=int, default=-1, help='Only if this is the present number.')
@click.option('--timeout', default='0s', help='Wait this long for the new number of replicas; 0: do not wait.')
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, replicas: int, current_replicas: int, **options: Any) -> None:
    """Set the number of replicas: `scale deployment hello --replicas=3`."""
    if replicas < 0:
        raise CommandError('The --replicas=COUNT flag is required, and COUNT must be greater than or equal to 0')
    writer = writing.Writer(session, options)
    timeout_s = parse_seconds(options['timeout'])
    change = {'spec': {'replicas': replicas}}
    found = objects(session, options, read=not options['files'])
    if not found and not session.failures:
        raise CommandError('no objects passed to scale')
    for target, obj in found:
        path = f'{target.path}/scale'
        if current_replicas < 0:
            writer.patch(path, 'merge', change, obj)
        else:
            scale = session.http.get(path)
            present = spec_of(scale).get('replicas', 0)
            if present != current_replicas:
                raise CommandError(f'Expected replicas to be {current_replicas}, was {present}')
            writer.send('PUT', path, scale | change)
        if timeout_s > 0 and options['dry_run'] == 'none':
            _wait_for(session, target, replicas, timeout_s)
        writer.report({**obj, 'spec': spec_of(obj) | change['spec']}, 'scaled')


def _wait_for(session: Session, target: Target, replicas: int, timeout_s: float) -> None:
    """Wait until the object has this many replicas, ready or not, or until another writer asks for another number."""
    for _ in states(session, target, timeout_s):
        scale = session.http.get(f'{target.path}/scale')
        if spec_of(scale).get('replicas', 0) != replicas or status_of(scale).get('replicas', 0) == replicas:
            return
    raise CommandError(f'timed out waiting for "{target.name}" to be synced')
