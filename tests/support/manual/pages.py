"""The repository's Markdown files, split into prose and code blocks."""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from kctl.main import cli
from kctl.manual.pages import with_reference
from scripts.website.sources import pages
from tests.support.paths import ROOT

DOCS = ROOT / 'docs'
PAGES = pages()
PACKAGES = sorted(found.parent for found in ROOT.glob('k*/__init__.py'))
BLOCK = re.compile(r'^ *```(\w*)\n(.*?)^ *```$', re.DOTALL | re.MULTILINE)


def name(page: Path) -> str:
    return page.relative_to(ROOT).as_posix()


@cache
def text_of(page: Path) -> str:
    """A page as its readers see it, with the generated reference."""
    return with_reference(page.read_text(), cli)


def blocks(text: str, language: str) -> list[str]:
    return [code for found, code in BLOCK.findall(text) if found == language]


def prose(text: str) -> str:
    return BLOCK.sub('', text)


def spans(text: str) -> list[str]:
    """The inline code of a page, each on one line."""
    return [' '.join(span.split()) for span in re.findall(r'`([^`]+)`', prose(text))]


def sources() -> Iterator[tuple[Path, str]]:
    """Each Python file of the product, with string literals that continue on the next line joined."""
    for package in PACKAGES:
        for file in package.rglob('*.py'):
            yield file, re.sub(r"""['"]\n +f?['"]""", '', file.read_text())
