"""Cases from a directory of public objects: `crds.jsonl.gz` and `manifests.jsonl.gz`, a line `{"object": …}` each."""

import gzip
import json
from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from kcore.meta.objects import Obj
from tests.twin import generator
from tests.twin.session import Case, Session
from tests.twin.shapes import Catalog

BASES_MAX = 8


class Corpus:
    """A corpus of objects that are sent only as dry runs.

    A definition is stored while the objects of its kind are sent.
    """

    def __init__(self, folder: Path) -> None:
        self._definitions = list(_read(folder / 'crds.jsonl.gz'))
        self._by_kind = {(d['spec']['group'], d['spec']['names']['kind']): d for d in self._definitions}
        self._objects: defaultdict[tuple[str, str], list[Obj]] = defaultdict(list)
        for obj in _read(folder / 'manifests.jsonl.gz'):
            if isinstance(obj.get('metadata'), dict):
                obj['metadata'].pop('namespace', None)
                self._objects[obj['apiVersion'], obj['kind']].append(obj)

    def definitions(self) -> Iterator[Case]:
        for definition in self._definitions:
            play = partial(_create, None, [definition])
            yield Case('corpus-definitions', definition['metadata']['name'], play, definition['kind'])

    def objects(self, catalog: Catalog) -> Iterator[Case]:
        """The cases for the objects. A kind that is not served gets one request, because all would get the same 404."""
        for (version, kind), objects in self._objects.items():
            definition = self._defining(version, kind)
            sent = objects if definition or (version, kind) in catalog.resources else objects[:1]
            yield Case('corpus-objects', f'{kind}.{version}', partial(_create, definition, sent), kind)

    def subjects(self, catalog: Catalog) -> Iterator[generator.Subject]:
        for (version, kind), objects in self._objects.items():
            definition = self._defining(version, kind)
            if definition:
                bases = sorted(objects, key=lambda obj: len(json.dumps(obj)))[:BASES_MAX]
                yield generator.custom(catalog, definition, [{**base, 'metadata': {'name': 'twin'}} for base in bases])

    def _defining(self, api_version: str, kind: str) -> Obj | None:
        """The definition of a kind, without its conversion webhook, which the servers would call."""
        group, _, version = api_version.partition('/')
        found = self._by_kind.get((group, kind))
        if not found or not any(v['name'] == version and v['served'] for v in found['spec']['versions']):
            return None
        return {**found, 'spec': {key: value for key, value in found['spec'].items() if key != 'conversion'}}


def _read(file: Path) -> Iterator[Obj]:
    with gzip.open(file, 'rt') as lines:
        yield from (json.loads(line)['object'] for line in lines)


def _create(definition: Obj | None, objects: list[Obj], api: Session) -> None:
    if definition:
        api.define(definition)
    for obj in objects:
        api.note = str(obj['metadata'].get('name', ''))
        api.create(obj, dryRun='All')
