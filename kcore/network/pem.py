"""PEM blocks of any type, read as Go's encoding/pem does: other text and broken blocks are skipped."""

import base64
from collections.abc import Iterable, Iterator
from itertools import dropwhile
from typing import NamedTuple

BEGIN = '-----BEGIN '
END = '-----END '
DASHES = '-----'
CERTIFICATE = 'CERTIFICATE'
LINE_CHARS = 64


class Block(NamedTuple):
    type: str
    data: bytes
    has_headers: bool = False


def blocks(text: str) -> Iterator[Block]:
    kind: str | None = None
    lines: list[str] = []
    for line in (line.rstrip(' \t\r') for line in text.split('\n')):
        if line.startswith(BEGIN) and line.endswith(DASHES):
            kind = line[len(BEGIN) : -len(DASHES)]
            lines = []
        elif kind is not None and line.startswith(END):
            if line == f'{END}{kind}{DASHES}':
                block = _decoded(kind, lines)
                if block is not None:
                    yield block
            kind = None
        elif kind is not None:
            lines.append(line)


def _decoded(kind: str, lines: list[str]) -> Block | None:
    body = list(dropwhile(lambda line: ':' in line, lines))
    try:
        data = base64.b64decode(''.join(body).replace(' ', '').replace('\t', ''), validate=True)
    except ValueError:
        return None
    return Block(kind, data, len(body) < len(lines))


def certificates(items: Iterable[bytes]) -> str:
    """Certificates in DER as PEM."""
    lines: list[str] = []
    for item in items:
        text = base64.b64encode(item).decode()
        body = (text[at : at + LINE_CHARS] for at in range(0, len(text), LINE_CHARS))
        lines += (f'{BEGIN}{CERTIFICATE}{DASHES}', *body, f'{END}{CERTIFICATE}{DASHES}')
    return ''.join(f'{line}\n' for line in lines)


def merged(texts: Iterable[str]) -> str:
    """The certificates of all texts, each once, without headers and other text."""
    return certificates(dict.fromkeys(block.data for text in texts for block in blocks(text)))
