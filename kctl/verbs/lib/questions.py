"""Asks the user before a step that cannot be undone."""

import sys

import click


def confirm(question: str, option: str) -> None:
    """Return if the user agrees, and raise click.Abort if not.

    Raises click.ClickException if standard input has no answer. option: the one with which the command does not ask.
    """
    try:
        click.confirm(question, abort=True, err=True)
    except click.Abort as e:
        if not isinstance(e.__context__, EOFError):
            raise
        print(file=sys.stderr)
        raise click.ClickException(f'standard input has no answer; add {option} to skip the question') from None
