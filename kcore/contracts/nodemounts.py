"""Directories and files of the machine that appear in a node's root directory, as kind's `extraMounts` do."""

from pathlib import PurePosixPath
from typing import NamedTuple


class NodeMount(NamedTuple):
    machine: str
    node: str
    read_only: bool = False


def parse(text: str) -> NodeMount:
    """Parse `MACHINE_PATH:NODE_PATH[:ro]`. Raises ValueError."""
    machine, node, *options = text.split(':') if ':' in text else [text, '']
    if options not in ([], ['ro'], ['rw']) or not (machine.startswith('/') and node.startswith('/')):
        raise ValueError(f'"{text}" is not MACHINE_PATH:NODE_PATH[:ro] with two absolute paths')
    names = PurePosixPath(node).parts[1:]
    if not names or '..' in names:
        raise ValueError(f'"{text}": the path in the node must be below / and must not contain ".."')
    return NodeMount(machine, '/' + '/'.join(names), options == ['ro'])
