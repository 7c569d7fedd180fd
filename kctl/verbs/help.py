"""`kctl help`: the usage of a command, or a page of the manual."""

import difflib
import shutil
import sys

import click

from kclient.blocking.errors import CommandError
from kcore.escaping import raw
from kctl.manual import pages


def _complete(ctx: click.Context, param: click.Parameter, start: str) -> list[str]:
    """The first words that `kctl help` takes."""
    if ctx.params.get('words'):
        return []
    return [name for name in _names(ctx.find_root()) if name.startswith(start)]


@click.command('help', short_help='Show the usage of a command, or a page of the manual.')
@click.argument('words', nargs=-1, metavar='[COMMAND... | TOPIC[#SECTION]]', shell_complete=_complete)
@click.pass_context
def command(ctx: click.Context, words: tuple[str, ...]) -> None:
    """Show the usage of a command, or a page of the manual.

    `kctl help manual` lists the topics. A name that is both a command and a topic, such as `backup`, shows the usage
    and then the page. A terminal gets the page through its pager, and a pipe gets Markdown.
    """
    root = ctx.find_root()
    topic, _, anchor = ' '.join(words).partition('#')
    if topic not in pages.topics():
        click.echo(_usage(root, words))
        return
    text = pages.read(topic, root.command)
    if anchor:
        _show(pages.section(text, anchor), topic, usage='')
    elif topic in _verbs(root):
        _show(text, topic, usage=_usage(root, (topic,)) + '\n\n')
    else:
        _show(text, topic, usage='')


def _verbs(root: click.Context) -> list[str]:
    assert isinstance(root.command, click.Group), 'kctl has verbs'
    return root.command.list_commands(root)


def _names(root: click.Context) -> list[str]:
    return sorted({*_verbs(root), *pages.topics()})


def _usage(root: click.Context, verbs: tuple[str, ...]) -> str:
    """What `--help` prints for a command. Raises CommandError or click.UsageError."""
    here = root
    for verb in verbs:
        if not isinstance(here.command, click.Group):
            break
        try:
            name, found, _ = here.command.resolve_command(here, [verb])
        except click.UsageError as error:
            if here is not root:
                raise
            raise CommandError(f'{error.format_message()} {_topics_like(verb)}') from error
        assert found is not None, 'an unknown verb is a usage error'
        here = click.Context(found, info_name=name, parent=here)
    return here.get_help()


def _topics_like(word: str) -> str:
    """Advice for a word that is neither a command nor a topic."""
    close = difflib.get_close_matches(word.partition('#')[0], pages.topics(), 2)
    hint = f'The manual has {" and ".join(f"`kctl help {topic}`" for topic in close)}. ' if close else ''
    return f'{hint}`kctl help manual` lists the topics.'


def _show(markdown: str, topic: str, usage: str) -> None:
    from kctl.manual import terminal  # noqa: PLC0415 — `kctl --help` imports every verb, and rich is slow to import

    markdown = terminal.without_links(markdown, topic)
    if not sys.stdout.isatty():
        click.echo(usage + markdown.rstrip())
        return
    columns, lines = shutil.get_terminal_size()
    text = usage + terminal.formatted(markdown, columns)
    with raw():
        if text.count('\n') < lines:
            click.echo(text, nl=False)
        else:
            click.echo_via_pager(text)
