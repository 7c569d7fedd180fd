"""`kctl describe`: everything worth knowing about an object, with its events."""

from typing import Any

import click

from kclient.errors import ApiError
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags
from kctl.verbs.lib.describers import DESCRIBERS, GENERIC
from kctl.verbs.lib.describers.page import Page
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import Target, objects


@click.command('describe', cls=Verb)
@with_session
@flags.ARGS
@flags.FILES
@flags.SELECTOR
@flags.ALL_NAMESPACES
@click.option('--show-events/--no-show-events', default=None, help='By default only for a single object.')
def command(session: Session, **options: Any) -> None:
    """Describe objects: `describe pod x`, `describe nodes`, `describe -l app=x pods`. A name may be a prefix."""
    found = objects(session, options, bare=True)
    alone = len(found) == 1 and not session.failures
    guessed = [] if found else _by_prefix(session, options['args'])
    if not (found or guessed or session.failures):
        where = '' if options['all_namespaces'] else f' in {session.namespace} namespace.'
        warn(f'No resources found{where}')
    for i, (target, obj) in enumerate(found or guessed):
        page = Page(with_events=alone if options['show_events'] is None else options['show_events'])
        DESCRIBERS.get(target.known.resource.qualified, GENERIC)(session, obj, page)
        say(f'{page.text()}\n' if guessed else ('\n\n' if i else '') + page.text())


def _by_prefix(session: Session, args: tuple[str, ...]) -> list[tuple[Target, Obj]]:
    """The objects whose names begin with NAME, when `describe TYPE NAME` has found none."""
    failures = list(session.failures)
    if len(args) != 2 or '/' in args[0] or not all(isinstance(e, ApiError) and e.code == 404 for e in failures):
        return []
    found = [pair for pair in objects(session, {'args': args[:1]}, bare=True) if pair[0].name.startswith(args[1])]
    session.failures[:] = [] if found else failures
    return found
