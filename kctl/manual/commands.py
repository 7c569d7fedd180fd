"""The reference of `kctl`, generated from the definitions of its commands."""

import inspect
import re
from collections import Counter
from collections.abc import Iterable, Iterator

import click

SHARED_FROM = 3
"""The number of commands that must have an option for it to be described once, as a shared option."""
SAME_AS_ANOTHER = {'kctl cluster restart'}
"""The commands whose options are not listed, because their description says whose options they take."""


def commands(parent: click.Context) -> Iterator[click.Context]:
    """All commands below a group, each before its subcommands."""
    group = parent.command
    if not isinstance(group, click.Group):
        return
    for name in group.list_commands(parent):
        command = group.get_command(parent, name)
        if command:
            ctx = click.Context(command, parent, name)
            yield ctx
            yield from commands(ctx)


def options(ctx: click.Context) -> dict[str, click.Option]:
    """The visible options of a command, by their rows of a table."""
    return {row(ctx, p): p for p in ctx.command.params if isinstance(p, click.Option) and not p.hidden}


def row(ctx: click.Context, option: click.Option) -> str:
    """An option's row of a Markdown table."""
    names, meaning = option.get_help_record(ctx) or ('', '')
    meaning = re.sub(r'[<*]', r'\\\g<0>', ' '.join(meaning.split()))
    return '| {} | {} |'.format(*(cell.replace('|', r'\|') for cell in (f'`{names}`', meaning)))


def table(rows: Iterable[str]) -> str:
    return '\n'.join(['| option | meaning |', '|---|---|', *rows, ''])


def long_name(option: click.Option) -> str:
    return max(option.opts, key=len)


def shared_rows(every: list[click.Context]) -> list[str]:
    """The rows of the shared options, by name. Of options with the same name, only the commonest is shared."""
    counts = Counter((long_name(option), line) for ctx in every for line, option in options(ctx).items())
    commonest = {name: line for (name, line), count in reversed(counts.most_common()) if count >= SHARED_FROM}
    return [line for _, line in sorted(commonest.items())]


def section(ctx: click.Context, shared: list[str], connection: list[str]) -> Iterator[str]:
    """A command with its own options, and the names of the shared ones."""
    path = ctx.command_path
    found = options(ctx)
    arguments = ' '.join(piece for p in ctx.command.params if p.name != 'args' for piece in p.get_usage_pieces(ctx))
    yield f'{"#" * len(path.split())} {path}\n'
    description = inspect.cleandoc(ctx.command.help or '')
    yield f'Arguments: `{arguments}`. {description}\n' if arguments else f'{description}\n'
    if path in SAME_AS_ANOTHER:
        return
    own = [line for line in found if line not in shared]
    if own:
        yield table(own)
    named = [f'`{long_name(o)}`' for line, o in found.items() if line in shared and line not in connection]
    if named:
        yield f'[Shared options](#shared-options): {", ".join(named)}.\n'


def reference(kctl: click.Command) -> str:
    """The Markdown of an index, a section for each command, and the shared options."""
    root = click.Context(kctl, info_name='kctl')
    every = list(commands(root))
    shared = shared_rows(every)
    index = ', '.join(f'[{ctx.info_name}](#kctl-{ctx.info_name})' for ctx in every if ctx.parent is root)
    connection = [line for line, option in options(root).items() if not option.is_eager]
    parts = [
        f'{index}\n',
        *(part for ctx in every for part in section(ctx, shared, connection)),
        '## Shared options\n',
        'Every command that uses a kubeconfig takes these, before or after its name:\n',
        table(connection),
        'A command takes those of the following that its section names:\n',
        table(line for line in shared if line not in connection),
    ]
    return '\n'.join(parts)
