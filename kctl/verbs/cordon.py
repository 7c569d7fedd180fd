"""`kctl cordon` and `kctl uncordon`: whether a node takes new pods."""

from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import NODES
from kcore.meta.objects import spec_of
from kctl.verbs.lib import completing, flags, writing
from kctl.verbs.lib.session import Session, Verb, with_session
from kctl.verbs.lib.targets import objects

NODE_NAMES = click.argument('args', nargs=-1, shell_complete=completing.nodes)


@click.command('cordon', cls=Verb)
@with_session
@NODE_NAMES
@flags.SELECTOR
@writing.DRY_RUN
def cordon(session: Session, **options: Any) -> None:
    """Mark nodes as unschedulable."""
    set_unschedulable(session, options, unschedulable=True)


@click.command('uncordon', cls=Verb)
@with_session
@NODE_NAMES
@flags.SELECTOR
@writing.DRY_RUN
def uncordon(session: Session, **options: Any) -> None:
    """Mark nodes as schedulable."""
    set_unschedulable(session, options, unschedulable=False)


def set_unschedulable(session: Session, options: dict[str, Any], *, unschedulable: bool) -> list[str]:
    """Mark the chosen nodes, and return their names. If one of them cannot be read, none is marked."""
    word = 'cordoned' if unschedulable else 'uncordoned'
    args = options['args']
    if args and options['selector']:
        raise CommandError('cannot specify both a node name and a --selector option')
    writer = writing.Writer(session, options)
    found = objects(session, {**options, 'args': args if '/' in ''.join(args) else ('nodes', *args)})
    for target, _ in found:
        r = target.known.resource
        if r != NODES:
            raise CommandError(f'expected resource of type node, got "{r.group}/{r.version}, Resource={r.plural}"')
    if session.failures:
        return []
    for target, node in found:
        if bool(spec_of(node).get('unschedulable')) == unschedulable:
            writer.report(node, f'already {word}')
        else:
            patch = {'spec': {'unschedulable': unschedulable or None}}
            writer.report(writer.patch(target.path, 'strategic', patch, node), word)
    return [target.name for target, _ in found]
