"""Generated values on which YAML's readers and writers, or JavaScript's numbers, tend to disagree."""

import random
from typing import Any

PIECES = (
    '\n', '\n', ' ', ' ', '\t', '\r', '\x85', '\u2028', '\ufeff', '\x1b[31m', '\0', 'a', '#', ': ', '- ', '---', '...',
    '"', "'", '\\', '.', 'e5', '1', '0x', '_', '<<', 'é', '😀', '\xa0', '|', '~', '/', '{', '=', 'x' * 130,
    ':1234567890123456789',
)  # fmt: skip
WORDS = (
    '', '.', 'e5', '1234e567', 'y', 'no', 'null', '0644', '12:30:45', '2020-01-01', '.inf', '1e3', '<<', '10', '2',
    ' \n', '__proto__', 'constructor', 'toJSON', 'a/b~1', 'a\r\n \nb', '\x1b[31mred\n \n',
    '#!/bin/sh\necho first line of the script\n \necho second\n  ',
)  # fmt: skip
NUMBERS = (0, -1, 0.1, 1e-7, 1e21, 1.5e300, 2**53 - 1, 2**53, 2**53 + 1, 1234567890123456789, 2**63 - 1, -(2**63))
TYPED = (
    '.', 'e5', '1234e567', '1e3', '0644', '0o17', '0x1F', '1_000', 'y', 'Off', '12:30:45', '2020-01-01', '+.5', '=',
    '9007199254740993', '-9223372036854775807', '"9007199254740993"', '" \\n"', '!!str 12', '!!binary aGk=', '1.2.3',
    '0b11',
)  # fmt: skip
"""Scalars as a user types them."""


def text(rng: random.Random) -> str:
    return rng.choice(WORDS) if rng.random() < 0.4 else ''.join(rng.choices(PIECES, k=rng.randrange(1, 6)))


def value(rng: random.Random, depth: int) -> Any:
    match rng.randrange(6 if depth else 4):
        case 0 | 1:
            return text(rng)
        case 2:
            return rng.choice(NUMBERS)
        case 3:
            return rng.choice((True, False, None))
        case 4:
            return [value(rng, depth - 1) for _ in range(rng.randrange(5))]
    return mapping(rng, depth - 1, rng.randrange(5))


def mapping(rng: random.Random, depth: int, size: int) -> dict[str, Any]:
    return {text(rng): value(rng, depth) for _ in range(size)}
