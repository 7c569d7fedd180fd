"""The list of commands in a group's help."""

import sys
from collections.abc import Iterable, Mapping

import click

HELP_WITHOUT_ARGUMENTS: tuple[type[click.UsageError], ...] = ()
"""What a group raises to show its help when it gets no arguments. Before 8.2, click prints the help by itself."""
if hasattr(click.exceptions, 'NoArgsIsHelpError'):
    HELP_WITHOUT_ARGUMENTS = (click.exceptions.NoArgsIsHelpError,)


def summary(command: click.Command) -> str:
    """The first sentence of a command's help, without the examples that follow a colon."""
    sentence = command.get_short_help_str(limit=sys.maxsize)
    return sentence.partition(': `')[0].removesuffix('.') + '.'


class SummarizedGroup(click.Group):
    """A group whose help lists its commands in sections, and wraps a long summary where click would cut it."""

    def sections(self, ctx: click.Context) -> Mapping[str, Iterable[str]]:
        """The names of the commands under each heading."""
        return {'Commands': self.list_commands(ctx)}

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(len(name) for name in self.list_commands(ctx))
        for heading, names in self.sections(ctx).items():
            rows = []
            for name in names:
                command = self.get_command(ctx, name)
                if command and not command.hidden:
                    rows.append((name.ljust(width), summary(command)))
            with formatter.section(heading):
                formatter.write_dl(rows)
