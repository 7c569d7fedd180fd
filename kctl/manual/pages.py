"""Finds the manual's pages and sections by name, and fills in their generated reference."""

import re
from collections.abc import Iterator
from functools import cache
from importlib import resources
from importlib.resources.abc import Traversable

import click

from kclient.blocking.errors import CommandError

INDEX = 'manual'
"""The topic of the page that lists all others."""
GROUPS = ('start', 'test', 'run', 'operate', 'reference', 'develop')
"""The folders of the index's groups. They are no part of a topic, so a page can change its group and keep its name."""
RENAMED = {'docs/README.md': INDEX, 'CHANGELOG.md': 'changelog'}
GENERATED = re.compile(r'<!-- generated (\w+) -->\n.*?<!-- end -->', re.DOTALL)
"""Matches the placeholder of a generated reference. In the repository it says where to read that reference."""
CODE_BLOCK = r'^ *```.*?^ *```$'
HEADING = re.compile(rf'{CODE_BLOCK}|^(?P<marks>#+) (?P<title>[^\n]*)', re.DOTALL | re.MULTILINE)
"""Matches a heading or a whole code block, so that comments in code are not taken for headings."""


def _markdown_files(folder: Traversable, prefix: str = '') -> Iterator[str]:
    for entry in folder.iterdir():
        if entry.is_dir():
            yield from _markdown_files(entry, f'{prefix}{entry.name}/')
        elif entry.name.endswith('.md'):
            yield prefix + entry.name


def _topic(path: str) -> str:
    """The topic of a page. The README of a folder has the folder's name."""
    name = path.removeprefix('docs/').removesuffix('.md').removesuffix('/README')
    folder, _, rest = name.partition('/')
    return RENAMED.get(path) or (rest if folder in GROUPS else name)


@cache
def topics() -> dict[str, str]:
    """The path of each page in the repository, by its topic."""
    paths = sorted(_markdown_files(resources.files('kctl.manual')))
    return {_topic(path): path for path in paths}


def read(topic: str, kctl: click.Command) -> str:
    """The Markdown of a page, with its generated reference. `kctl` is the command that the reference describes."""
    return with_reference(resources.files('kctl.manual').joinpath(topics()[topic]).read_text(encoding='utf-8'), kctl)


def with_reference(text: str, kctl: click.Command) -> str:
    """A page's text with the generated reference in the places that it marks."""
    return GENERATED.sub(lambda place: _reference(place[1], kctl), text)


def _reference(name: str, kctl: click.Command) -> str:
    from kctl.manual import commands, delays, flags, gates, traced_calls  # noqa: PLC0415 — few pages need these

    if name == 'commands':
        return commands.reference(kctl)
    if name == 'delays':
        return delays.reference()
    return {'flags': flags.reference, 'gates': gates.reference, 'calls': traced_calls.reference}[name]()


def slug(heading: str) -> str:
    """The anchor of a heading, as GitHub and the site make it."""
    return re.sub(r'[^\w -]', '', heading).lower().replace(' ', '-')


def headings(text: str) -> list[re.Match[str]]:
    """The headings of a page, each with the groups `marks` and `title`."""
    return [found for found in HEADING.finditer(text) if found['marks']]


def section(text: str, anchor: str) -> str:
    """The section of a page with this anchor, and its subsections. Raises CommandError."""
    every = headings(text)
    anchors = [slug(heading['title']) for heading in every]
    if anchor not in anchors:
        raise CommandError(f'the page has no section {anchor!r}; it has {", ".join(anchors[1:]) or "none"}')
    first, *later = every[anchors.index(anchor) :]
    ends = (heading.start() for heading in later if len(heading['marks']) <= len(first['marks']))
    return text[first.start() : next(ends, len(text))]
