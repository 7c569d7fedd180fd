"""What the machine gives containers, as its node agents have found out."""

from __future__ import annotations

from collections.abc import Iterable

import orjson

from kcore.contracts.capabilities import ANNOTATION
from kcore.meta.objects import Obj
from kctl.printers import aligned

HEADER = ('CONTAINERS', 'ON THIS MACHINE', 'TO CHANGE IT, AS ROOT')


def tables(nodes: Iterable[Obj]) -> list[str]:
    """One capability table for all nodes that report the same. If there are several, each names its nodes."""
    said: dict[str, list[str]] = {}
    for node in nodes:
        text = (node['metadata'].get('annotations') or {}).get(ANNOTATION)
        if text:
            said.setdefault(text, []).append(node['metadata']['name'])
    return [_table(text, names if len(said) > 1 else ()) for text, names in said.items()]


def _table(text: str, names: Iterable[str]) -> str:
    rows = [HEADER, *(tuple(map(str, row)) for row in orjson.loads(text))]
    title = f'{", ".join(names)}:\n' if names else ''
    return title + aligned(rows)
