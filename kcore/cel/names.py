"""How expressions spell field names that are no identifiers. Source: apiserver pkg/cel/escaping.go."""

import re

RESERVED_WORDS = frozenset(
    (
        'true', 'false', 'null', 'in', 'as', 'break', 'const', 'continue', 'else', 'for', 'function', 'if', 'import',
        'let', 'loop', 'package', 'namespace', 'return', 'var', 'void', 'while',
    )
)  # fmt: skip
_ESCAPES = {'__underscores__': '__', '__dot__': '.', '__dash__': '-', '__slash__': '/'}
_ESCAPED = re.compile('|'.join(_ESCAPES))


def escape(name: str) -> str:
    """The identifier of a field."""
    if name in RESERVED_WORDS:
        return f'__{name}__'
    for escaped, plain in _ESCAPES.items():
        name = name.replace(plain, escaped)
    return name


def unescape(name: str) -> str:
    """The field that an identifier names: `a__dash__b` is `a-b`, `__if__` is `if`."""
    if name[:2] == name[-2:] == '__' and name[2:-2] in RESERVED_WORDS:
        return name[2:-2]
    return _ESCAPED.sub(lambda found: _ESCAPES[found[0]], name)
