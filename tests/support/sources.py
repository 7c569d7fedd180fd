"""Parsed source files, shared by the house rules so that a process parses and walks each file once."""

import ast
from functools import cache
from pathlib import Path


class Source:
    """A Python file with its syntax tree."""

    def __init__(self, path: Path, text: str) -> None:
        self.path = path
        self.text = text
        self.tree = ast.parse(text)
        self.nodes = list(ast.walk(self.tree))

    def find[Node: ast.AST](self, kind: type[Node]) -> list[Node]:
        """Return all nodes of one class."""
        return [node for node in self.nodes if type(node) is kind]


@cache
def read(path: Path) -> Source:
    return Source(path, path.read_text())
