"""Finds the line and column of a field in YAML or JSON text, for the message of an error."""

from __future__ import annotations

from collections.abc import Iterator

import yaml


def place(text: bytes | str, path: str, document: int | None = None) -> str:
    """`:LINE:COLUMN` of a field such as `rules[0].level`, or of its nearest parent that is written; else nothing.

    document: the index of the only document to search. Its start is the place of a field that is not found.
    The text must have been loaded by `kcore.goyaml`, which limits its depth.
    """
    try:
        roots = list(yaml.compose_all(text, getattr(yaml, 'CSafeLoader', yaml.SafeLoader)))
    except yaml.YAMLError:  # some JSON is not YAML
        return ''
    roots = roots if document is None else roots[document : document + 1]
    nodes = [node for root in roots for node in _along(root, f'.{path}')]
    if document is not None:
        nodes = roots + nodes
    return f':{nodes[-1].start_mark.line + 1}:{nodes[-1].start_mark.column + 1}' if nodes else ''


def _along(node: yaml.Node, path: str) -> Iterator[yaml.Node]:
    """The keys and list items that lead from a node along a path, as far as they exist."""
    steps = []
    if isinstance(node, yaml.MappingNode):
        steps = [(f'.{key.value}', key, value) for key, value in node.value]
    elif isinstance(node, yaml.SequenceNode):
        steps = [(f'[{index}]', item, item) for index, item in enumerate(node.value)]
    for step, start, child in steps:
        if path == step or path.startswith((f'{step}.', f'{step}[')):
            yield start
            yield from _along(child, path.removeprefix(step))
            return
