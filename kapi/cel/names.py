"""Names in expressions: built-in functions and escaped fields."""

import re

_RESERVED = frozenset(
    (
        'true', 'false', 'null', 'in', 'as', 'break', 'const', 'continue', 'else', 'for', 'function', 'if', 'import',
        'let', 'loop', 'package', 'namespace', 'return', 'var', 'void', 'while',
    )
)  # fmt: skip
NATIVE = frozenset(
    (
        'size', 'contains', 'startsWith', 'endsWith', 'matches', 'has', 'int', 'uint', 'double', 'string', 'bytes',
        'bool', 'timestamp', 'duration', 'type', 'dyn', 'list', 'map', 'null_type', 'optional', 'of', 'none',
        'ofNonZeroValue', 'hasValue', 'value', 'orValue', 'or', 'all', 'exists', 'exists_one', 'filter', 'math', 'sets',
        'strings', 'base64', 'lists', 'greatest', 'least', 'equivalent', 'intersects', 'quote', 'encode', 'decode',
        'range', 'abs', 'ceil', 'floor', 'round', 'trunc', 'sqrt', 'isNaN', 'isInf', 'isFinite', 'bitOr', 'bitAnd',
        'bitXor', 'bitNot', 'bitShiftLeft', 'bitShiftRight', 'getFullYear', 'getMonth', 'getDate', 'getDayOfMonth',
        'getDayOfWeek', 'getDayOfYear', 'getHours', 'getMinutes', 'getSeconds', 'getMilliseconds', 'max', 'min',
    )
)  # fmt: skip


def escape(name: str) -> str:
    """A field name as expressions spell it."""
    if name in _RESERVED:
        return f'__{name}__'
    if re.fullmatch(r'[A-Za-z_]\w*', name) and '__' not in name:
        return name
    text = name.replace('__', '__underscores__')
    return text.replace('.', '__dot__').replace('-', '__dash__').replace('/', '__slash__')
