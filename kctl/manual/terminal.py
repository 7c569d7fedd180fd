"""Turns a page of the manual into text for a terminal or a pipe."""

import posixpath
import re
from typing import ClassVar

from rich.console import Console, ConsoleOptions, RenderResult
from rich.markdown import CodeBlock, Heading, Markdown, MarkdownElement, TableElement
from rich.table import Table
from rich.text import Text

from kctl.manual.pages import CODE_BLOCK, topics

WIDTH_MAX = 120
MARKUP = re.compile(
    rf'{CODE_BLOCK}|`[^`]+`|(?P<hidden><!--.*?-->\n?|!\[[^]]*\]\([^)]*\)\n*)'
    r'|\[(?P<label>(?:`[^`]+`|[^][`])+)\]\((?P<target>[^)\s]+)\)',
    re.DOTALL | re.MULTILINE,
)
"""Matches a link, a comment, a picture, or code, which must stay as it is."""


def without_links(text: str, topic: str) -> str:
    """The Markdown of a page without pictures and comments, and with the command that follows each link."""
    folder = posixpath.dirname(topics()[topic])
    topic_of = {path: name for name, path in topics().items()}

    def replaced(found: re.Match[str]) -> str:
        if found['hidden']:
            return ''
        if not found['target']:
            return found[0]
        if '://' in found['target']:
            return f'{found["label"]} ({found["target"]})'
        file, mark, anchor = found['target'].partition('#')
        if not file:
            return found['label']
        path = posixpath.normpath(posixpath.join(folder, file))
        if path in topic_of:
            return f'{found["label"]} (`kctl help {topic_of[path]}{mark}{anchor}`)'
        return f'{found["label"]} (`{path}` in the repository)'

    return MARKUP.sub(replaced, text)


class _Heading(Heading):
    """A heading at the left margin."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield Text(self.text.plain, style='bold underline' if self.tag == 'h1' else 'bold')


class _Code(CodeBlock):
    """A code block whose lines are left whole, so that they can be copied."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        code = Text(self.text.plain.rstrip(), style='cyan')
        yield from code.render(console, end='\n')


class _Table(TableElement):
    """A table that folds a long word. Rich would cut off its end."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for table in super().__rich_console__(console, options):
            if isinstance(table, Table):
                for column in table.columns:
                    column.overflow = 'fold'
            yield table


class _Page(Markdown):
    """Rich's Markdown renderer with this module's headings, code blocks and tables."""

    elements: ClassVar[dict[str, type[MarkdownElement]]] = Markdown.elements | {
        'heading_open': _Heading,
        'fence': _Code,
        'table_open': _Table,
    }


def formatted(markdown: str, width: int) -> str:
    """Markdown as styled text for a terminal of this width."""
    console = Console(width=min(width, WIDTH_MAX), force_terminal=True)
    with console.capture() as output:
        console.print(_Page(markdown), crop=False)
    return output.get()
