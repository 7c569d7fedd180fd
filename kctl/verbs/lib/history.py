"""What `why`, `history`, `diff` and `get --as-of` share: times, requests, and changes as text."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from difflib import unified_diff
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.escaping import for_terminal
from kcore.meta.objects import Obj
from kcore.meta.times import format_micro
from kctl import printers
from kctl.verbs.lib.session import Session, say, warn
from kctl.verbs.lib.targets import Target, named
from kubeling.text.durations import parse_seconds
from kubeling.text.explanations import local_time

OUTPUT = click.option('-o', '--output', type=click.Choice(['json', 'yaml']), help="Print the server's response.")
STATUS = click.option('--status', is_flag=True, help='Also show changes of the status.')
NO_HISTORY = 'this server keeps no history: the command needs a current Kubeling API server'
DIFF_LINES_MAX = 2_000
"""The most lines that two texts may have together for a diff by line, which can take quadratic time."""


def moment(text: str) -> str:
    """Convert an age such as `5m`, or a time, to the form that the server takes.

    A time without a zone is local. Raises CommandError.
    """
    try:
        if re.match(r'\d{4}-', text):
            return format_micro(datetime.fromisoformat(text).astimezone())
        return text and f'{parse_seconds(text):f}s'
    except ValueError, OverflowError, CommandError:
        expected = 'an age such as 5m, 1h30m or 1d, or a time such as "2026-01-31 14:00"'
        raise CommandError(f'invalid time "{text}": expected {expected}') from None


def one_target(session: Session, args: Sequence[str]) -> Target:
    targets = named(session, args, default_kind='pods')
    if len(targets) != 1:
        raise CommandError('name exactly one object, for example pod/web')
    return targets[0]


def ask(session: Session, route: str, params: Mapping[str, Any] | None = None) -> Obj:
    try:
        return session.http.get(f'/kubeling/{route}', params)
    except ApiError as e:
        if e.code in (403, 404) and not e.status.get('details'):  # about the path, and not about an object
            raise CommandError(f'{NO_HISTORY} ({e})') from None
        raise


def show(answer: Obj, output: str | None, lines: Iterable[str]) -> None:
    """Print the server's answer as JSON, YAML or the given lines, and warn of gaps in the history."""
    if output:
        say((printers.to_json if output == 'json' else printers.to_yaml)(answer).rstrip())
    elif text := '\n'.join(lines).rstrip():
        say(for_terminal(text))
    for gap in answer.get('coverage', {}).get('gaps', ()):
        warn(
            f'Warning: the history has a gap from {local_time(gap["from"])} to {local_time(gap["to"])}: {gap["reason"]}'
        )


def field_lines(fields: Iterable[Obj]) -> Iterator[str]:
    for field in fields:
        path = field['path']
        old = _text(field.get('old'))
        new = _text(field.get('new'))
        if '\n' in old + new:
            yield f'  ~ {path}:'
            before, after = (text.split('\n') if side in field else [] for side, text in (('old', old), ('new', new)))
            if len(before) + len(after) > DIFF_LINES_MAX:
                yield f'      {len(before)} lines → {len(after)} lines (-o yaml prints them)'
            else:
                yield from (f'      {line}' for line in list(unified_diff(before, after, lineterm='', n=2))[2:])
        elif 'old' in field and 'new' in field:
            yield f'  ~ {path}: {old} → {new}'
        else:
            yield f'  + {path}: {new}' if 'new' in field else f'  - {path}: {old}'


def _text(value: Any) -> str:
    return value if isinstance(value, str) and value else json.dumps(value, ensure_ascii=False)
