"""`kctl history`: the past changes of one object."""

from collections.abc import Iterator

import click

from kcore.meta.objects import Obj
from kctl.verbs.lib import completing
from kctl.verbs.lib.history import OUTPUT, STATUS, ask, field_lines, moment, one_target, show
from kctl.verbs.lib.session import Session, Verb, warn, with_session
from kubeling.text.explanations import author, local_time

PAGE = 1_000


@click.command('history', cls=Verb)
@with_session
@click.argument('args', nargs=-1, shell_complete=completing.objects, metavar='TYPE/NAME')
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
        yield f'{local_time(change["time"])}  {what}, by {author(change["author"])}'
        yield from field_lines(change['fields'])
