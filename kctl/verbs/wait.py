"""`kctl wait --for=…`: until a condition, a field, a creation or a deletion."""

import threading
from collections.abc import Callable
from typing import Any

import click

from kclient.blocking.conditions import parse_condition
from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.env import Env
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags, writing
from kctl.verbs.lib.session import Session, Verb, with_session
from kctl.verbs.lib.targets import Target, objects
from kctl.verbs.lib.watching import RETRY_S, states
from kubeling.text.durations import parse_seconds

WEEK_S = 7 * 24 * 3600.0


@click.command('wait', cls=Verb)
@with_session
@flags.ARGS
@flags.FILES
@flags.SELECTOR
@flags.FIELD_SELECTOR
@flags.ALL
@flags.ALL_NAMESPACES
@click.option(
    '--for',
    'what',
    multiple=True,
    required=True,
    help='delete, create, condition=NAME[=VALUE], jsonpath={PATH}[=VALUE]; may be repeated.',
)
@click.option('--timeout', default='30s', help='For all objects together. 0: look once; negative: a week.')
@writing.OUTPUT
def command(session: Session, what: tuple[str, ...], **options: Any) -> None:
    """Wait for a condition of objects: `wait --for=condition=Available deploy/hello --timeout=60s`."""
    conditions = [parse_condition(text, single=True) for text in what]
    forms = {text.lower() for text in what}
    writer = writing.Writer(session, options)
    clock = Env.real().clock
    timeout = parse_seconds(options['timeout'])
    end = clock.monotonic() + (WEEK_S if timeout < 0 else timeout)

    def left() -> float:
        return max(0.0, end - clock.monotonic())

    if options['field_selector'] or options['selector']:
        options['all_'] = False  # unlike the other verbs, kubectl's `wait` takes it beside a selector
    found = _found(session, options, forms, left)
    for target, obj in found:
        with session.going_on():
            for holds in conditions:
                for state in states(session, target, left()):
                    if holds(state):
                        writer.report(state or obj, 'condition met')
                        break
                else:
                    how = 'timed out waiting for the condition on' if timeout else 'condition not met for'
                    raise CommandError(f'{how} {target.known.resource.plural}/{target.name}')
    if not (found or session.failures or 'delete' in forms):
        raise CommandError('no matching resources found')


def _found(
    session: Session, options: dict[str, Any], forms: set[str], left: Callable[[], float]
) -> list[tuple[Target, Obj]]:
    """Find the objects to wait for. A missing one is fine for `delete`, and is waited for with `create`."""
    while True:
        found = objects(session, options)
        others = [e for e in session.failures if not (isinstance(e, ApiError) and e.code == 404)]
        awaited = 'create' in forms and not others and (bool(session.failures) or not found)
        if awaited or 'delete' in forms:
            session.failures[:] = others
        if not awaited:
            return found
        if not left():
            raise CommandError('timed out waiting for the condition')
        threading.Event().wait(min(RETRY_S, left()))
