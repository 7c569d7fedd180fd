"""`kctl history` and `kctl diff`: past changes of one object, and of a namespace."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click

from kclient.blocking.errors import CommandError, Lacking
from kcore.meta.objects import Obj
from kctl.verbs.lib.history import OUTPUT, STATUS, ask, field_lines, moment, one_target, show
from kctl.verbs.lib.session import Session, Verb, warn, with_session
from kctl.verbs.lib.targets import Target, choose
from kubeling.text.explanations import author, label, local

PAGE = 1_000


@click.command('history', cls=Verb)
@with_session
@click.argument('args', nargs=-1, metavar='TYPE/NAME')
@click.option('--since', default='', help='Only changes after this age (10m) or time ("2026-01-31 14:00").')
@click.option('--limit', default=50, type=click.IntRange(min=0), help='Show the last N changes (default 50); 0: all.')
@STATUS
@OUTPUT
def history(session: Session, args: tuple[str, ...], *, since: str, limit: int, status: bool, output: str) -> None:
    """Show an object's changes and their authors: `history deploy/web`."""
    route = f'history{one_target(session, args).path}'
    params = {'since': moment(since), 'status': str(status).lower()}
    changes: list[Obj] = []
    while True:
        answer = ask(session, route, params | {'limit': min(PAGE, limit - len(changes)) if limit else PAGE})
        changes += answer['changes']
        if not answer['more'] or len(changes) == limit:
            break
        params['before'] = changes[-1]['resourceVersion']
    show(answer | {'changes': changes}, output, _change_lines(changes))
    if answer['more']:
        warn('There are older changes. --limit 0 shows all.')
    elif not changes:
        warn('No changes in this period.')


def _change_lines(changes: list[Obj]) -> Iterator[str]:
    for change in reversed(changes):
        what = 'changed during a gap' if change['type'] == 'observed' else 'updated'
        what = what if change['fields'] else change['summary']
        yield f'{local(change["time"])}  {what}, by {author(change["author"])}'
        yield from field_lines(change['fields'])


@click.command('diff', cls=Verb)
@with_session
@click.argument('args', nargs=-1, metavar='[TYPE[,TYPE] | TYPE/NAME]')
@click.option('--from', 'start', default='', help='An age (10m) or a time ("2026-01-31 14:00"). Required.')
@click.option('--to', 'end', default='', help='An age or a time; default: now.')
@click.option('-A', '--all-namespaces', is_flag=True, help='The whole cluster, with cluster-scoped objects.')
@click.option('-f', '--filename', hidden=True)
@STATUS
@OUTPUT
def diff(session: Session, args: tuple[str, ...], **options: Any) -> None:
    """Show what changed in a namespace: `diff --from 10m`, `diff deploy,cm --from 2h --to 1h`."""
    if options['filename']:
        raise Lacking('`diff -f` is for kubectl; `kctl diff --from 10m` compares with the past')
    if not options['start']:
        raise CommandError(
            '`kctl diff --from 10m` compares with the past; to compare with a file, use `kubectl diff -f`'
        )
    targets = choose(session, {'args': args}, bare=True) if args else []
    names = [t.known.resource.qualified + (f'/{t.name}' if isinstance(t, Target) else '') for t in targets]
    params = {
        'from': moment(options['start']),
        'to': moment(options['end']),
        'status': str(options['status']).lower(),
        'namespace': '' if options['all_namespaces'] else session.namespace,
        'resources': ','.join(names),
    }
    answer = ask(session, 'diff', params)
    show(answer, options['output'], _item_lines(answer['items'], namespaces=options['all_namespaces']))
    if not answer['items']:
        warn(f'No changes between {local(answer["from"])} and {local(answer["to"])}.')
    if answer['more']:
        warn(f'Only the first {len(answer["items"])} objects are shown. Name a type, or choose a shorter period.')
    if answer['forbidden']:
        warn(f'Not compared, because you may not list them: {", ".join(answer["forbidden"])}.')


def _item_lines(items: list[Obj], *, namespaces: bool) -> Iterator[str]:
    for item in items:
        ref = item['object']
        place = f' in {ref["namespace"]}' if namespaces and 'namespace' in ref else ''
        yield f'{label(ref)}{place} {item["type"]}, by {author(item["author"])}'
        yield from field_lines(item['fields'])
