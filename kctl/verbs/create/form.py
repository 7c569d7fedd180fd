"""The part that the subcommands of `kctl create` share: the name, the common flags, and sending the object."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import wraps
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags, writing
from kctl.verbs.lib.making import SAVE_CONFIG, create, typed
from kctl.verbs.lib.session import Session, Verb, with_session


@dataclass(frozen=True, slots=True)
class Request:
    """What a command line asks to create."""

    session: Session
    name: str
    command: Sequence[str]
    """The words after `--`."""
    options: dict[str, Any]


Builder = Callable[[Request], Obj]
"""Returns an object's fields, without its type and name. Raises CommandError."""


def form(name: str, resource: Resource, *, takes_command: bool = False) -> Callable[[Builder], click.Command]:
    """Make a subcommand of a function that builds the object. It gets the function's docstring and options."""

    def decorate(build: Builder) -> click.Command:
        @click.command(name, cls=Verb)
        @with_session
        @click.argument('args', nargs=-1, metavar='NAME [-- COMMAND...]' if takes_command else 'NAME')
        @flags.together(SAVE_CONFIG, writing.FIELD_MANAGER, writing.VALIDATE, writing.DRY_RUN, writing.OUTPUT)
        @wraps(build)
        def run(session: Session, /, args: Sequence[str], **options: Any) -> None:
            session.command = 'kctl create'
            writer = writing.Writer(session, options, 'kctl-create')
            request = Request(session, one_name(args, takes_command=takes_command), args[1:], options)
            obj = typed(session, resource, request.name, build(request))
            writer.report(create(session, writer, resource, obj, save_config=options['save_config']), 'created')

        return run

    return decorate


def one_name(args: Sequence[str], *, takes_command: bool = False) -> str:
    """The name among a subcommand's arguments. Raises CommandError."""
    count = click.get_current_context().meta.get(flags.BEFORE_DASHES, len(args)) if takes_command else len(args)
    if count != 1:
        raise CommandError(f'exactly one NAME is required, got {count}')
    if not args[0]:
        raise CommandError('name must be specified')
    return args[0]
