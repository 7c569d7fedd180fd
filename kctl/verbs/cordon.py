"""`kctl cordon` and `kctl uncordon`: whether a node takes new pods."""

from __future__ import annotations

from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import NODES
from kcore.meta.objects import spec_of
from kctl.verbs.lib import flags, writing
from kctl.verbs.lib.session import Session, Verb, with_session
from kctl.verbs.lib.targets import objects


@click.command('cordon', cls=Verb)
@with_session
@flags.ARGS
@flags.SELECTOR
@writing.DRY_RUN
def cordon(session: Session, **options: Any) -> None:
    """Mark nodes as unschedulable."""
    _set(session, options, unschedulable=True)


@click.command('uncordon', cls=Verb)
@with_session
@flags.ARGS
@flags.SELECTOR
@writing.DRY_RUN
def uncordon(session: Session, **options: Any) -> None:
    """Mark nodes as schedulable."""
    _set(session, options, unschedulable=False)


def _set(session: Session, options: dict[str, Any], *, unschedulable: bool) -> None:
    word = 'cordoned' if unschedulable else 'uncordoned'
    args = options['args']
    if args and options['selector']:
        raise CommandError('cannot specify both a node name and a --selector option')
    writer = writing.Writer(session, options)
    for target, node in objects(session, {**options, 'args': args if '/' in ''.join(args) else ('nodes', *args)}):
        r = target.known.resource
        if r != NODES:
            raise CommandError(f'expected resource of type node, got "{r.group}/{r.version}, Resource={r.plural}"')
        if bool(spec_of(node).get('unschedulable')) == unschedulable:
            writer.report(node, f'already {word}')
        else:
            patch = {'spec': {'unschedulable': unschedulable or None}}
            writer.report(writer.patch(target.path, 'strategic', patch, node), word)
