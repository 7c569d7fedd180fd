"""`kctl events`: the Events of a namespace or of one object, the oldest first.

Source: kubectl pkg/cmd/events.
"""

import json
import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.columns import Columns
from kcore.env import Env
from kcore.escaping import for_terminal
from kcore.meta.gvk import EVENTS
from kcore.meta.objects import Obj
from kcore.meta.times import age, parse_time
from kctl import printers
from kctl.verbs.lib import completing, flags, writing
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import PAGE, Selection

TYPES = frozenset({'normal', 'warning'})
TITLES = ('LAST SEEN', 'TYPE', 'REASON', 'OBJECT', 'MESSAGE')
NEVER = datetime.min.replace(tzinfo=UTC)


@click.command('events', cls=Verb, context_settings={'allow_extra_args': True})  # kubectl ignores arguments
@with_session
@click.option('--for', 'about', default='', shell_complete=completing.objects, help='Only those about TYPE/NAME.')
@click.option('--types', multiple=True, callback=flags.listed, help='Only those of these types: Normal, Warning.')
@click.option('-w', '--watch', is_flag=True, help='Go on printing Events as they arrive.')
@click.option('--no-headers', is_flag=True, help='Leave out the titles of the columns.')
@flags.ALL_NAMESPACES
@flags.without_effect('--chunk-size')
@writing.OUTPUT
def command(session: Session, **options: Any) -> None:
    """List Events, the oldest first: `events --for pod/x --watch`, `events -A --types=Warning`."""
    namespace = None if options['all_namespaces'] else session.namespace
    fields = _field_selector(session, options['about'])
    selection = Selection(session.catalog.find('events'), namespace, fields=fields)
    output = printers.Format(options['output'])
    table = EventTable(headers=not options['no_headers'], namespaces=namespace is None)
    types = {name.lower() for name in options['types']}
    if not types <= TYPES:
        raise CommandError('valid --types are Normal or Warning')

    def is_wanted(event: Obj) -> bool:
        return not types or event.get('type', '').lower() in types

    if options['watch']:
        for event in filter(is_wanted, _watched(session, selection)):
            if output.name:
                output.print(event)
            else:
                table.print([event])
        return
    listed = (event for page in selection.pages(session) for event in selection.items(page))
    events = sorted(filter(is_wanted, listed), key=_last_seen)
    if not events:
        warn(f'No events found in {namespace} namespace.' if namespace else 'No events found.')
    elif output.name:
        output.print_list(events, kind='EventList', metadata={})
    else:
        table.print(events)


def _field_selector(session: Session, about: str) -> str:
    """The selector for the value of --for. Raises CommandError."""
    if not about:
        return ''
    kind, slash, name = about.partition('/')
    if not slash:
        raise CommandError('--for must be in resource/name form')
    if '/' in name:
        raise CommandError('arguments in resource/name form may not have more than one slash')
    resource = session.catalog.find(kind).resource
    terms = {'kind': resource.kind, 'apiVersion': resource.api_version, 'name': re.sub(r'[\\,=]', r'\\\g<0>', name)}
    return ','.join(f'involvedObject.{field}={value}' for field, value in terms.items()) if name else ''


def _watched(session: Session, selection: Selection) -> Iterator[Obj]:
    """The present Events, and then each new or repeated one. Raises ApiError."""
    params = {'watch': 'true', 'fieldSelector': selection.fields, 'limit': str(PAGE)}
    for line in session.http.lines(EVENTS.path(selection.namespace), params):
        change = json.loads(line)
        if change['type'] == 'ERROR':
            raise ApiError(change['object'])
        if change['type'] in ('ADDED', 'MODIFIED'):
            yield change['object']


def _last_seen(event: Obj) -> datetime:
    series = event.get('series')
    text = series.get('lastObservedTime') if series else event.get('lastTimestamp') or event.get('eventTime')
    return parse_time(text) if text else NEVER


class EventTable:
    """Prints Events as rows. The titles come with the first ones."""

    def __init__(self, *, headers: bool, namespaces: bool) -> None:
        self._headers = headers
        self._first_column = 0 if namespaces else 1
        self._columns = Columns()

    def print(self, events: Sequence[Obj]) -> None:
        now = Env.real().clock.wall()
        rows = [['NAMESPACE', *TITLES]] if self._headers else []
        self._headers = False
        for event in events:
            about = event.get('involvedObject') or {}
            texts = (
                event.get('type', ''),
                event.get('reason', ''),
                f'{about.get("kind", "")}/{about.get("name", "")}',
                event.get('message', '').strip(),
            )
            rows.append([event['metadata']['namespace'], _ages(event, now), *map(for_terminal, texts)])
        say('\n'.join(self._columns.format([row[self._first_column :] for row in rows])))


def _ages(event: Obj, now: datetime) -> str:
    """`5m`, or for a repeated Event `10s (x3 over 5m)`."""
    first = age(event.get('eventTime') or event.get('firstTimestamp'), now)
    if series := event.get('series'):
        return f'{age(series.get("lastObservedTime"), now)} (x{series.get("count", 0)} over {first})'
    if event.get('count', 0) > 1:
        return f'{age(event.get("lastTimestamp"), now)} (x{event["count"]} over {first})'
    return first
