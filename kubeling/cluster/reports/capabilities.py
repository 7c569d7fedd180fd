"""What the machine gives containers, as its node agents have found out."""

import os
from collections.abc import Iterable

import orjson

from kcore.columns import aligned
from kcore.contracts.capabilities import CAPABILITIES_ANNOTATION
from kcore.meta.objects import Obj
from kubeling.cluster.settings.layout import CONTAINER_VARIABLE

HEADER = ('CONTAINERS', 'ON THIS MACHINE', 'TO CHANGE IT, AS ROOT')
REMEDY_CHARS_MAX = 40
"""The length limit of a remedy in the table. A longer one is printed below, where it can be copied as one line."""


def tables(nodes: Iterable[Obj]) -> list[str]:
    """One capability table for all nodes that report the same. If there are several, each names its nodes."""
    said: dict[str, list[str]] = {}
    for node in nodes:
        text = (node['metadata'].get('annotations') or {}).get(CAPABILITIES_ANNOTATION)
        if text:
            said.setdefault(text, []).append(node['metadata']['name'])
    return [_table(text, names if len(said) > 1 else ()) for text, names in said.items()]


def _table(text: str, names: Iterable[str]) -> str:
    rows = [tuple(map(str, row)) for row in orjson.loads(text)]
    header = HEADER
    if CONTAINER_VARIABLE in os.environ:
        # With `--in docker`, kctl chooses the engine's options and the image. Only the cluster's settings are left.
        rows = [(*cells, remedy if 'kctl cluster restart' in remedy else '') for *cells, remedy in rows]
        header = (HEADER[0], "IN THE CLUSTER'S CONTAINER", 'TO CHANGE IT' if any(row[-1] for row in rows) else '')
    long = dict.fromkeys(remedy for *_, remedy in rows if len(remedy) > REMEDY_CHARS_MAX)
    marks = {remedy: f'[{n}]' for n, remedy in enumerate(long, 1)}
    title = f'{", ".join(names)}:\n' if names else ''
    table = aligned([header, *((*cells, marks.get(remedy, remedy)) for *cells, remedy in rows)])
    return '\n'.join((title + table, *(f'{mark} {remedy}' for remedy, mark in marks.items())))
