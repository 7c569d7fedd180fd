"""A difference between kubectl and `kctl`, and the row of the manual that admits it."""

import difflib
import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

KNOWN: list[dict[str, str]] = yaml.safe_load(Path(__file__).with_name('known.yaml').read_text())
SHOWN = 40
"""The most lines that are shown of one comparison."""


@dataclass(frozen=True, slots=True)
class Difference:
    text: str
    """The input, and what both programs made of it."""
    row: str = ''
    """Words of the row in docs/reference/divergences.md that admits it; empty if none does."""


def looked_up(text: str) -> Difference:
    """A difference with its row from known.yaml."""
    return Difference(text, next((known['row'] for known in KNOWN if re.search(known['text'], text)), ''))


def compared(theirs: dict[str, Any], ours: dict[str, Any]) -> str:
    """The aspects that differ, with `-` before kubectl's lines and `+` before those of `kctl`. Empty if none does."""
    parts = []
    for aspect in theirs | ours:
        sides = [_lines(side.get(aspect)) for side in (theirs, ours)]
        changes = [line for line in difflib.unified_diff(*sides, lineterm='', n=2) if not line.startswith('@@')]
        if changes:
            parts += [f'{aspect}:', *(f'  {line:.200}' for line in changes[2 : 2 + SHOWN])]
    return '\n'.join(parts)


def _lines(value: Any) -> list[str]:
    """Python's `==` takes 0 for false, so values are compared as JSON."""
    return json.dumps(value, indent=1, sort_keys=True, ensure_ascii=False).replace('\\n', '\\n\n').splitlines()
