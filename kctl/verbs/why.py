"""`kctl why`: the server's explanation of one object, or of all objects of a type that have a problem."""

import contextlib
from collections.abc import Iterator
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, deleting, is_pod_ready, status_of
from kctl.verbs.lib import completing, flags
from kctl.verbs.lib.history import OUTPUT, ask, one_target, show
from kctl.verbs.lib.session import Session, Verb, warn, with_session
from kctl.verbs.lib.targets import Target, objects
from kubeling.text.explanations import explanation_lines, label

ASKED_MAX = 100
"""The most objects that `kctl why TYPE` explains. Ready and completed pods do not count."""


@click.command('why', cls=Verb)
@with_session
@click.argument('args', nargs=-1, shell_complete=completing.objects, metavar='TYPE[/NAME]')
@flags.SELECTOR
@flags.ALL_NAMESPACES
@OUTPUT
def command(session: Session, **options: Any) -> None:
    """Explain an object's state and its causes: `why pod/x`, `why deploy/web`.

    This also works for a deleted object, and for one whose creation was refused.
    A type alone explains those of its objects that are not ready: `why pods`.
    """
    answer = None if options['selector'] or options['all_namespaces'] else _one(session, options['args'])
    if answer is not None:
        show(answer, options['output'], explanation_lines(answer))
        return
    answers = _troubled(session, options)
    show({'items': answers}, options['output'], _sections(answers))


def _one(session: Session, args: tuple[str, ...]) -> Obj | None:
    """The explanation of one object; None if the argument is a type, and no pod has that name."""
    try:
        return ask(session, f'why{one_target(session, args).path}')
    except ApiError as e:
        if e.code in {403, 404} and len(args) == 1 and all(_is_type(session, word) for word in args[0].split(',')):
            return None
        raise


def _is_type(session: Session, word: str) -> bool:
    with contextlib.suppress(CommandError):
        return bool(session.catalog.category(word) or session.catalog.find(word))
    return False


def _troubled(session: Session, options: dict[str, Any]) -> list[Obj]:
    found = objects(session, options, bare=True)
    suspects = [target for target, obj in found if not _is_fine(target, obj)]
    answers = []
    for target in suspects[:ASKED_MAX]:
        with session.going_on():
            answers.append(ask(session, f'why{target.path}'))
    troubled = [answer for answer in answers if answer['state'] in {'problem', 'waiting'}]
    left = len(suspects) - ASKED_MAX
    if left > 0:
        warn(f'Warning: {left} more objects were not examined. Select fewer with -l or -n.')
    elif not troubled and len(answers) == len(suspects):
        warn(f'Nothing is waiting or failing among the {len(found)} found.' if found else 'No resources found.')
    return troubled


def _is_fine(target: Target, obj: Obj) -> bool:
    settled = target.known.resource == PODS and (is_pod_ready(obj) or status_of(obj).get('phase') == 'Succeeded')
    return settled and not deleting(obj)


def _sections(answers: list[Obj]) -> Iterator[str]:
    """The findings of each object, without the chains of causes."""
    for answer in answers:
        namespace = answer['object'].get('namespace')
        yield f'== {label(answer["object"])}{f" in namespace {namespace}" if namespace else ""}'
        yield from explanation_lines(answer | {'chains': [], 'notes': []})
    yield from dict.fromkeys(note for answer in answers for note in answer['notes'])
