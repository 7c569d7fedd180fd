"""`kctl label` and `kctl annotate`: `key=value` sets, `key-` removes."""

from collections.abc import Callable, Sequence
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta import names
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags, values, writing
from kctl.verbs.lib.session import Session, Verb, say, with_session
from kctl.verbs.lib.targets import Target, objects

Changes = dict[str, str | None]
"""The new values of labels or annotations, by key. None removes a key."""

_options: Callable[[Any], Any] = flags.together(
    flags.ARGS,
    flags.FILES,
    flags.SELECTOR,
    flags.FIELD_SELECTOR,
    flags.ALL,
    flags.ALL_NAMESPACES,
    click.option('--overwrite', is_flag=True, help='Replace values that are there already.'),
    click.option('--list', 'list_', is_flag=True, help='Print the current values, and change nothing.'),
    writing.LOCAL,
    writing.FIELD_MANAGER,
    writing.DRY_RUN,
    writing.OUTPUT,
)


@click.command('label', cls=Verb)
@with_session
@_options
def command(session: Session, **options: Any) -> None:
    """Set labels: `label pod x app=web tier-`."""
    _change(session, options, 'label', writing.Writer(session, options, 'kctl-label'))


@click.command('annotate', cls=Verb)
@with_session
@_options
def annotate(session: Session, **options: Any) -> None:
    """Set annotations: `annotate pod x note=hello old-`."""
    _change(session, options, 'annotation', writing.Writer(session, options, 'kctl-annotate'))


def _change(session: Session, options: dict[str, Any], noun: str, writer: writing.Writer) -> None:
    args, changes = _split(options['args'], noun)
    if not args and not options['files']:
        raise CommandError('one or more resources must be specified as <resource> <name> or <resource>/<name>')
    if not changes and not options['list_']:
        raise CommandError(f'at least one {noun} update is required')
    found = objects(session, {**options, 'args': args})
    for target, obj in found:
        with session.going_on():
            present = obj['metadata'].get(f'{noun}s') or {}
            needed = {key: value for key, value in changes.items() if present.get(key) != value}
            if not options['overwrite']:
                _refuse_overwriting(present, needed, noun)
            if options['list_']:
                several = len(found) > 1 or options['all_'] or options['selector'] or options['field_selector']
                _list(target, present | needed, f'{noun}s' if several else '')
                continue
            for key in (k for k, v in changes.items() if v is None and k not in present and noun == 'label'):
                say(f'label "{key}" not found.')
            patch = {'metadata': {f'{noun}s': needed}} if needed else {}
            after = writer.patch(target.path, 'merge', patch, obj) if needed or noun != 'label' else obj
            writer.report(after, _done(needed, noun))


def _split(args: Sequence[str], noun: str) -> tuple[list[str], Changes]:
    """Split the arguments into those that name objects, and the changes. Raises CommandError."""
    what, assignments = values.split_changes(args, noun, values.is_assignment)
    changes: Changes = {}
    for arg in assignments:
        key, equals, text = arg.partition('=')
        key, value = (key, text) if equals else (arg[:-1], None)
        if key in changes and (changes[key] is None) != (value is None):
            raise CommandError(f'can not both modify and remove a {noun} in the same command')
        if noun == 'label' and '=' in text:
            raise CommandError(f'invalid label spec: {arg}')
        if noun == 'label' and (complaints := names.label_value(text)):
            raise CommandError(f'invalid label value: "{arg}": {";".join(complaints)}')
        changes[key] = value
    return what, changes


def _refuse_overwriting(present: Obj, needed: Changes, noun: str) -> None:
    for key in (key for key, value in needed.items() if value is not None and key in present):
        taken = f"'{key}' already has a value ({present[key]})"
        raise CommandError(
            f'{taken}, and --overwrite is false'
            if noun == 'label'
            else f'--overwrite is false but found the following declared annotation(s): {taken}'
        )


def _list(target: Target, entries: Changes, heading: str) -> None:
    if heading:
        say(f'Listing {heading} for {target.known.resource.kind}.{target.known.resource.group}/{target.name}:')
    for key, value in sorted(entries.items()):
        if value is not None:
            say(f'{" " if heading else ""}{key}={value}')


def _done(needed: Changes, noun: str) -> str:
    removes = {value is None for value in needed.values()}
    if noun != 'label':
        return 'annotated'
    if len(removes) == 1:
        return 'unlabeled' if True in removes else 'labeled'
    return 'modified' if removes else 'not labeled'
