"""Finds the line and column of a field in YAML or JSON text, for the message of an error."""

from collections.abc import Iterable, Iterator

import yaml


def place(text: bytes | str, path: str, document: int | None = None) -> str:
    """`:LINE:COLUMN` of one field, as `positions` finds it; else nothing."""
    (found,) = positions(text, [path], document)
    return f':{found[0]}:{found[1]}' if found else ''


def positions(text: bytes | str, paths: Iterable[str], document: int | None = None) -> list[tuple[int, int] | None]:
    """Line and column, from 1, of each field such as `rules[0].level`, or of its nearest parent that is written.

    document: the index of the only document to search. Its start is the place of a field that is not found.
    The text must have been loaded by `kcore.goyaml`, which limits its depth.
    """
    try:
        roots = list(yaml.compose_all(text, yaml.CSafeLoader))
    except yaml.YAMLError:  # some JSON is not YAML
        roots = []
    roots = roots if document is None else roots[document : document + 1]

    def position(path: str) -> tuple[int, int] | None:
        nodes = [node for root in roots for node in _along(root, f'.{path}')]
        if document is not None:
            nodes = roots + nodes
        return (nodes[-1].start_mark.line + 1, nodes[-1].start_mark.column + 1) if nodes else None

    return [position(path) for path in paths]


def _along(node: yaml.Node, path: str) -> Iterator[yaml.Node]:
    """The keys and list items that lead from a node along a path, as far as they exist."""
    for step, start, child in _steps(node, path):
        if path.startswith(step) and path[len(step) : len(step) + 1] in {'', '.', '['}:
            yield start
            yield from _along(child, path.removeprefix(step))
            return


def _steps(node: yaml.Node, path: str) -> Iterator[tuple[str, yaml.Node, yaml.Node]]:
    """Each way in which a path can name a child, with the node at which that child starts, and the child."""
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            yield f'.{key.value}', key, value
            yield f'[{key.value}]', key, value
    elif isinstance(node, yaml.SequenceNode):
        for index, item in enumerate(node.value):
            yield f'[{index}]', item, item
        if len(node.value) == 1 and path.startswith('.'):  # a decoding error names no index
            yield '', node.value[0], node.value[0]
