"""Makes the text of operators and objects safe for terminals and XML."""

import re

_COLOUR = re.compile(r'\x1b\[[0-9;]*m')


def printable(text: str) -> str:
    """Remove colours, and spell out all other control characters apart from line feeds and tabs."""
    plain = _COLOUR.sub('', text)
    if plain.isprintable():
        return plain
    return ''.join(c if c.isprintable() or c in '\n\t' else ascii(c)[1:-1] for c in plain)
