"""Finds the commands and options that the product's messages and docstrings recommend."""

import ast
import re
from collections.abc import Iterator

VARIABLE = 'VARIABLE'
"""Stands for the part of a message that is filled in when it is shown."""
_QUOTED = re.compile(r'`(k(?:ube)?ctl [^`\n…[]*)[^`\n]*`')
_BARE = re.compile(r'(?<![`\w])(k(?:ube)?ctl(?: [\w/=-]+){1,5} --?[a-z][\w /=-]*)')
"""A command without backticks, which only its option tells from a sentence about kctl."""


def texts(source: str) -> Iterator[str]:
    """The strings of a module, with those that span lines or have variable parts in one piece."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.JoinedStr):
            yield ''.join(part.value if isinstance(part, ast.Constant) else VARIABLE for part in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value


def commands(source: str) -> str:
    """The commands in a module's strings, as the spans of a page."""
    found = [command for text in texts(source) for pattern in (_QUOTED, _BARE) for command in pattern.findall(text)]
    return ' '.join(f'`{command}`' for command in found)
