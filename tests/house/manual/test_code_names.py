"""The files, classes, functions and constants that the pages name exist."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from kstore.replication.trace import PHASES
from tests.support.manual.pages import PACKAGES, PAGES, name, prose, spans
from tests.support.paths import ROOT

FOLDERS = [*PACKAGES, *(ROOT / folder for folder in ('bench', 'examples', 'scripts', 'tests'))]
FILES = [file for folder in FOLDERS for file in folder.rglob('*.py')]
FOLDER_NAMES = {part for file in FILES for part in file.relative_to(ROOT).parent.parts}
"""A path that begins with another word is of another project."""
PLACEHOLDER = 'kapi/kinds/GROUP/KIND.py'
CODE_PAGES = [page for page in PAGES if page.name != 'CHANGELOG.md']
"""The change log also names what earlier releases had."""
FOR_CONTRIBUTORS = ('ARCHITECTURE.md', 'CONTRIBUTING.md', 'docs/develop/', 'docs/python-api.md', 'tests/README.md')
"""The other pages are full of the names of Kubernetes, Linux and other programs, and of derived flags and metrics."""
TRACE_FIELDS = {f'{phase}_ms' for phase in PHASES}
FILE = r'(?:\w+/)+\w+\.py'
NAME = r'[A-Za-z_][\w.]*(?<!\.py)'
FILE_THEN_NAMES = re.compile(rf'`({FILE})(?::\s+({NAME}))?`(?(2)((?:,\s+`{NAME}`)*))')
"""`folder/file.py`, or `folder/file.py: Class.method`, which more names of that file may follow."""
NAMES_THEN_FILE = re.compile(rf'((?:`{NAME}`(?:,|\s+and)\s+)*`{NAME}`)\s+(?:in|of)\s+`({FILE})`')
IDENTIFIER = re.compile(r'(?:\w+\.)*(_?[A-Za-z][A-Za-z0-9]*(?:_[A-Za-z0-9]+)+|_\w+|(?:[A-Z][a-z0-9]+){2,})(?:\(.*\))?')
"""Inline code that is no plain word: a name with an underscore or in CamelCase, possibly qualified or called."""
MODULE_PATH = re.compile(rf'(?:{"|".join(package.name for package in PACKAGES)})(?:\.\w+)+')
NO_MODULES = {'kubeling.dev', 'kubeling.yaml'}


def defined(scope: ast.AST) -> Iterator[str]:
    """The names that a module or class defines. A member of a class counts with and without the class's name."""
    for node in ast.iter_child_nodes(scope):
        match node:
            case ast.ClassDef(own):
                members = list(defined(node))
                yield from (own, *members, *(f'{own}.{member}' for member in members))
            case ast.FunctionDef(own) | ast.AsyncFunctionDef(own):
                yield own
                yield from defined(node)
            case ast.Name(own, ast.Store()) | ast.Attribute(_, own, ast.Store()):
                yield own
            case _:
                yield from defined(node)


@cache
def names_in(file: Path) -> set[str]:
    return set(defined(ast.parse(file.read_text())))


@cache
def words_of_the_code() -> set[str]:
    text = ' '.join(file.read_text() for file in FILES if file != Path(__file__))
    return set(re.findall(r'\w+', text)) | TRACE_FIELDS


@cache
def files_ending_with(path: str) -> list[Path]:
    """A page may leave out the first folders of a path."""
    return [file for file in FILES if str(file).endswith(f'/{path}')]


def wrong_places(text: str) -> Iterator[str]:
    """Each file that does not exist, and each name that the file beside it does not define."""
    named = [(path, re.findall(r'[\w.]+', f'{first} {more}')) for path, first, more in FILE_THEN_NAMES.findall(text)]
    named += [(path, re.findall(f'`({NAME})`', names)) for names, path in NAMES_THEN_FILE.findall(text)]
    for path, words in named:
        files = files_ending_with(path)
        if files:
            yield from (f'{path}: {word}' for word in words if not any(word in names_in(file) for file in files))
        elif path.partition('/')[0] in FOLDER_NAMES and path != PLACEHOLDER:
            yield path


def is_importable(dotted: str) -> bool:
    """Whether a dotted path leads to a module, and what follows to a word of that module."""
    place = ROOT
    parts = dotted.split('.')
    while parts and (place / parts[0]).is_dir():
        place /= parts.pop(0)
    is_module = bool(parts) and (place / f'{parts[0]}.py').is_file()
    file = place / (f'{parts.pop(0)}.py' if is_module else '__init__.py')
    return not parts or parts[0] in re.findall(r'\w+', file.read_text())


def unknown_names(text: str, *, all_are_ours: bool) -> Iterator[str]:
    """Each module path that leads nowhere, and each name that no file of ours has.

    Unless `all_are_ours`, only a private name is taken for one of ours.
    """
    for span in spans(text):
        identifier = IDENTIFIER.fullmatch(span)
        if MODULE_PATH.fullmatch(span):
            if span not in NO_MODULES and not is_importable(span):
                yield span
        elif identifier and (all_are_ours or span.startswith('_')) and identifier[1] not in words_of_the_code():
            yield span


def test_each_file_that_a_page_names_exists_and_defines_the_names_beside_it() -> None:
    wrong = [f'{name(page)}: {found}' for page in CODE_PAGES for found in wrong_places(prose(page.read_text()))]
    assert not wrong, '\n'.join(wrong)


def test_the_code_has_each_other_name_that_a_page_gives() -> None:
    unknown = [
        f'{name(page)}: {found}'
        for page in CODE_PAGES
        for found in unknown_names(page.read_text(), all_are_ours=name(page).startswith(FOR_CONTRIBUTORS))
    ]
    assert not unknown, '\n'.join(unknown)


@pytest.mark.parametrize(
    ('text', 'wrong'),
    [
        ('`kstore/gone.py`', ['kstore/gone.py']),
        ('`kstore/command.py: Action.encode`', ['kstore/command.py: Action.encode']),
        ('`kstore/command.py: Command.encode`, `decode`, `_gone`', ['kstore/command.py: _gone']),
        ('`member/router.py: Router`, `member/gone.py`', ['member/gone.py']),
        ('`Op` in `kstore/wire.py`, and `Router` of `kstore/wire.py`', ['kstore/wire.py: Router']),
        ('`Router` and `Op` of `kstore/wire.py`', ['kstore/wire.py: Router']),
    ],
)
def test_a_wrong_place_is_found(text: str, wrong: list[str]) -> None:
    assert list(wrong_places(text)) == wrong


def test_an_unknown_name_is_found() -> None:
    text = '`kstore.wire.Op` `kstore.wire.Gone` `StoreClient` `_never_defined` `c.never_defined(key)` `NeverDefined`'
    anywhere = ['kstore.wire.Gone', '_never_defined']
    assert list(unknown_names(text, all_are_ours=False)) == anywhere
    assert list(unknown_names(text, all_are_ours=True)) == [*anywhere, 'c.never_defined(key)', 'NeverDefined']
