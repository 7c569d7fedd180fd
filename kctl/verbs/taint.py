"""`kctl taint`: `key=value:Effect` adds a taint to nodes, `key:Effect-` and `key-` remove taints.

Source of the rules and texts: kubectl pkg/cmd/taint.
"""

from collections.abc import Sequence
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta import names
from kcore.meta.gvk import NODES
from kcore.meta.objects import Obj, spec_of
from kctl.verbs.lib import flags, values, writing
from kctl.verbs.lib.session import Session, Verb, with_session
from kctl.verbs.lib.targets import objects, refuse_names

EFFECTS = ('NoSchedule', 'PreferNoSchedule', 'NoExecute')


@click.command('taint', cls=Verb)
@with_session
@flags.ARGS
@flags.SELECTOR
@click.option('--all', 'all_', is_flag=True, help='All nodes.')
@click.option('--overwrite', is_flag=True, help='Replace a taint that has the same key and effect.')
@writing.FIELD_MANAGER
@writing.VALIDATE
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, **options: Any) -> None:
    """Add and remove taints of nodes: `taint node x gpu=yes:NoSchedule old-`."""
    args, changes = values.split_changes(options['args'], 'taint', _is_change)
    if not args:
        raise CommandError('one or more resources must be specified as <resource> <name>')
    if not changes:
        raise CommandError('at least one taint update is required')
    added, removed = _parse_changes(changes)
    writer = writing.Writer(session, options, 'kctl-taint')
    for target, node in objects(session, {**options, 'args': _node_arguments(session, args, options)}):
        with session.going_on():
            before = spec_of(node).get('taints') or []
            if not options['overwrite']:
                _refuse_overwriting(target.name, before, added)
            joined = [*added, *(old for old in before if not any(_covers(new, old) for new in added))]
            after = _without(joined, removed)
            patch = {} if after == before else {'spec': {'taints': after or None}}
            done = _done(added, removed, overwrite=options['overwrite'])
            writer.report(writer.patch(target.path, 'strategic', patch, node), done)


def _is_change(arg: str) -> bool:
    return '=' in arg or ':' in arg or arg.endswith('-')


def _node_arguments(session: Session, args: Sequence[str], options: dict[str, Any]) -> list[str]:
    """The arguments that choose the nodes. Raises CommandError."""
    if session.catalog.find(args[0]).resource != NODES:
        raise CommandError(f'invalid resource type {args[0].lower()}, only node types are supported')
    if options['all_'] and options['selector']:
        raise CommandError("setting 'all' parameter with a non empty selector is prohibited")
    if not (options['all_'] or options['selector'] or args[1:]):
        raise CommandError("at least one resource name must be specified since 'all' parameter is not set")
    if options['all_']:  # kubectl ignores the names, and taints every node
        refuse_names(args)
    return ['nodes', *args[1:]]


def _parse_changes(changes: Sequence[str]) -> tuple[list[Obj], list[Obj]]:
    """The taints to add, and those to remove. Raises CommandError."""
    added: list[Obj] = []
    removed: list[Obj] = []
    for text in changes:
        taint = _parse_taint(text.removesuffix('-'))
        if text.endswith('-'):
            removed.append(taint)
        elif 'effect' not in taint:
            raise CommandError(f'invalid taint spec: {text}')
        elif any(_covers(taint, earlier) for earlier in added):
            raise CommandError(f'duplicated taints with the same key and effect: {text}')
        else:
            added.append(taint)
    both = [f'{gone["key"]}={gone.get("effect", "")}' for new in added for gone in removed if _covers(gone, new)]
    if both:
        raise CommandError(
            f'can not both modify and remove the following taint(s) in the same command: {", ".join(both)}'
        )
    return added, removed


def _parse_taint(text: str) -> Obj:
    """Parse `key`, `key:Effect` or `key=value:Effect`. Raises CommandError."""
    pair, colon, effect = text.partition(':')
    key, _, value = pair.partition('=') if colon else (pair, '', '')
    if ':' in effect:
        raise CommandError(f'invalid taint spec: {text}')
    if colon and effect not in EFFECTS:
        raise CommandError(f'invalid taint effect: {effect}, unsupported taint effect')
    if '=' in value:
        raise CommandError(f'invalid taint spec: {text}')
    if complaints := names.label_value(value) or names.label_key(key):
        raise CommandError(f'invalid taint spec: {text}, {"; ".join(complaints)}')
    return values.given({'key': key, 'value': value, 'effect': effect})


def _covers(change: Obj, taint: Obj) -> bool:
    """Whether a change is about a taint. One without an effect is about all taints of its key."""
    return change['key'] == taint['key'] and change.get('effect') in (None, taint['effect'])


def _refuse_overwriting(node: str, present: Sequence[Obj], added: Sequence[Obj]) -> None:
    if taken := [new['key'] for new in added for old in present if _covers(new, old)]:
        raise CommandError(
            f'node {node} already has {",".join(taken)} taint(s) with same effect(s) and --overwrite is false'
        )


def _without(taints: list[Obj], removed: Sequence[Obj]) -> list[Obj]:
    """The taints that remain. Raises CommandError if a removal finds none."""
    for gone in removed:
        kept = [taint for taint in taints if not _covers(gone, taint)]
        if len(kept) == len(taints):
            shown = f'{gone["key"]}:{gone["effect"]}' if 'effect' in gone else gone['key']
            raise CommandError(f'taint "{shown}" not found')
        taints = kept
    return taints


def _done(added: Sequence[Obj], removed: Sequence[Obj], *, overwrite: bool) -> str:
    if overwrite or (added and removed):
        return 'modified'
    return 'tainted' if added else 'untainted'
