"""The files and functions that ARCHITECTURE.md and its second page name exist."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

import pytest

from tests.support.paths import ROOT

CORE = (ROOT / 'ARCHITECTURE.md').read_text()
INTERNALS = (ROOT / 'docs/develop/internals.md').read_text()


def defined(scope: ast.Module | ast.ClassDef) -> Iterator[str]:
    for node in scope.body:
        match node:
            case ast.ClassDef(name):
                yield name
                yield from (f'{name}.{member}' for member in defined(node))
            case (
                ast.FunctionDef(name)
                | ast.AsyncFunctionDef(name)
                | ast.Assign([ast.Name(name)])
                | ast.AnnAssign(ast.Name(name))
            ):
                yield name


def missing(text: str) -> Iterator[str]:
    """Each `path/file.py` and `path/file.py: Class.function` that leads nowhere."""
    for path, name in re.findall(r'`(\w+/[\w/]+\.py)(?::\s+([^`]+))?`', text):
        if not (ROOT / path).is_file():
            yield path
        elif name and name not in defined(ast.parse((ROOT / path).read_text())):
            yield f'{path}: {name}'


def test_every_named_file_and_function_exists() -> None:
    assert not list(missing(CORE + INTERNALS))


@pytest.mark.parametrize('name', ['kstore/gone.py', 'kstore/command.py: encode', 'kstore/command.py: Action.encode'])
def test_a_wrong_name_in_the_document_is_found(name: str) -> None:
    assert list(missing(f'`{name}` and `kstore/command.py: Command.encode`')) == [name]


@pytest.mark.parametrize(
    ('text', 'place'),
    [pytest.param(CORE, r'\.py`', id='a file'), pytest.param(INTERNALS, r'\.py:\s+[\w.]+`', id='a function')],
)
def test_each_step_of_a_documented_path_names_its_place(text: str, place: str) -> None:
    paths = [section for section in text.split('\n## ') if re.search(rf'\n1\. `\S+{place}', section)]
    assert paths
    for section in paths:
        steps = re.split(r'\n\d+\. ', section)[1:]
        assert [step for step in steps if not re.search(place, step)] == []
