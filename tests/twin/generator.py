"""Seeded cases that walk the schemas: valid objects with one field changed, as creates and as updates."""

import copy
import heapq
import json
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from random import Random
from typing import Any

from kapi.schemas import protoencode
from kapi.schemas.builtin import find_builtin_schema
from kapi.schemas.decode import DecodeError, conform_to_schema
from kcore import goyaml
from kcore.features.gates import Gates
from kcore.meta.objects import Obj
from tests.lab.rawclient import JSON, PROTOBUF, Answer
from tests.twin.compare import ABSENT, Path, dotted
from tests.twin.session import PATCHES, TABLE, Case, Session
from tests.twin.shapes import Catalog, Shape
from tests.twin.values import Edit, plausible, samples, tried

ROUND = 12
"""The number of updates of one stored object."""
_SERVERS = frozenset({'resourceVersion', 'uid', 'selfLink', 'managedFields', 'generation', 'creationTimestamp'})
"""The metadata fields that the server owns, and that clients seldom set."""
_SETTLED = {
    'CustomResourceDefinition': ('Established', {'True'}),
    'APIService': ('Available', {'True', 'False'}),
    'FlowSchema': ('Dangling', {'True', 'False'}),
}
_NAMED_BY_CONTENT = frozenset({'CustomResourceDefinition', 'APIService', 'IPAddress'})


@dataclass(frozen=True)
class Subject:
    """A kind, with valid objects to start from."""

    shape: Shape
    bases: Sequence[Obj]
    has_status: bool = False
    stored: bool = True
    definition: Obj | None = None

    @property
    def kind(self) -> str:
        return str(self.bases[0]['kind'])

    @property
    def name(self) -> str:
        return f'{self.kind}.{self.bases[0]["apiVersion"]}'

    @cached_property
    def fields(self) -> list[tuple[Path, Shape, float]]:
        """The kind's fields, each with its weight in a sample. What many kinds share weighs less."""
        found = []
        for path, shape, above in self.shape.walk():
            weight = 0.02 if 'PodSpec' in above and self.kind != 'Pod' else 1.0
            if _SERVERS.intersection(path):
                weight *= 0.01
            elif 'ObjectMeta' in above:
                weight *= 0.08
            found.append((path, shape, weight))
        return [entry for entry in found if entry[0] not in {('apiVersion',), ('kind',)}]

    def base_for(self, edit: Edit, random: Random) -> Obj:
        """Choose the base object for an edit, preferring one that has the field already."""
        reach = [edit.reach(base) for base in self.bases]
        return random.choices(self.bases, [1 if depth == max(reach) else 0.1 for depth in reach])[0]


def builtin(catalog: Catalog) -> Iterator[Subject]:
    for (version, kind), resource in catalog.resources.items():
        bodies = samples()['kinds'].get(f'{version} {kind}')
        if bodies:
            bases = [{'apiVersion': version, 'kind': kind, 'metadata': {'name': 'twin'}, **body} for body in bodies]
            status = (version, f'{resource["name"]}/status') in catalog.subresources
            yield Subject(catalog.shape(version, kind), bases, status, 'update' in resource['verbs'])


def custom(catalog: Catalog, definition: Obj, bases: Sequence[Obj]) -> Subject:
    """The subject for a custom resource. All its base objects have one version."""
    name = bases[0]['apiVersion'].rpartition('/')[2]
    version = next(version for version in definition['spec']['versions'] if version['name'] == name)
    status = 'status' in version.get('subresources', {})
    return Subject(catalog.custom(version['schema']['openAPIV3Schema']), bases, status, definition=definition)


@dataclass(frozen=True, slots=True)
class Generator:
    seeds: Sequence[int]
    gates: Gates
    field: str = ''
    """A regular expression for the paths to change."""

    def cases(self, category: str, subjects: Sequence[Subject], requests: int) -> Iterator[Case]:
        """The cases of a category. The kinds share about `requests` for each seed, and larger ones get more."""
        sizes = [sum(weight for _, _, weight in subject.fields) ** 0.7 for subject in subjects]
        for subject, size in zip(subjects, sizes, strict=True):
            steps: list[Step] = []
            for random in (Random(f'{seed} {category} {subject.name}') for seed in self.seeds):
                count = int(requests * size / sum(sizes) + random.random())
                if count:
                    steps += _PLANS[category.rpartition('-')[2]](self, subject, count, random)
            if steps:
                yield Case(category, subject.name, partial(_play, subject, steps), subject.kind)

    def edits(self, subject: Subject, count: int, random: Random, weigh: Callable[[Path], float]) -> list[Edit]:
        """A weighted sample without repeats."""
        fields = [
            (p, s, w * weigh(p)) for p, s, w in subject.fields if not self.field or re.search(self.field, dotted(p))
        ]
        fields = heapq.nsmallest(3 * count, (f for f in fields if f[2]), key=lambda f: random.expovariate(f[2]))
        drawn = [(Edit(p, value), w**0.5 * own) for p, shape, w in fields for value, own in tried(shape, random)]
        return [edit for edit, _ in heapq.nsmallest(count, drawn, key=lambda pair: random.expovariate(pair[1]))]

    def creates(self, subject: Subject, count: int, random: Random) -> Iterator[Step]:
        for edit in self.edits(subject, count, random, lambda path: 0.02 if path[0] == 'status' else 1):
            base = subject.base_for(edit, random)
            if random.random() < 0.25:
                base = _enriched(subject, base, edit.path, random)
            form = random.choices(('json', 'yaml', 'strict', 'repeated'), (88, 8, 3, 1))[0]
            yield Step(f'{edit}', partial(_create, base, edit.applied(base, subject.shape), form))

    def protobuf(self, subject: Subject, count: int, random: Random) -> Iterator[Step]:
        """Yield creates in protobuf as a Go client sends them, most with a field set to its zero value.

        Half of them ask for an answer in protobuf.
        """
        edits = self.edits(subject, 3 * count, random, lambda path: 0.02 if path[0] == 'status' else 1)
        edits.sort(key=lambda edit: random.random() * (4 if edit.value else 1))
        for edit in edits[:count]:
            base = subject.base_for(edit, random)
            obj = _as_go_holds(edit.applied(base, subject.shape), self.gates)
            if obj:
                headers = {'Content-Type': PROTOBUF, 'Accept': random.choice((PROTOBUF, JSON))}
                yield Step(f'{edit}', partial(_post, base, protoencode.encode(obj, self.gates), headers=headers))

    def updates(self, subject: Subject, count: int, random: Random, *, table: bool = False) -> Iterator[Step]:
        """Rounds of dry runs on a stored object, which has some of the fields that the round changes."""
        if not subject.stored:
            return
        edits = self.edits(subject, count, random, lambda path: 0.5 ** len(path) if table else 1)
        edits.sort(key=lambda edit: dotted(edit.path))
        shapes = {path: shape for path, shape, _ in subject.fields}
        for start in range(0, len(edits), ROUND):
            chosen = edits[start : start + ROUND]
            focus = random.choice(chosen)
            base = subject.base_for(focus, random)
            if subject.kind not in _NAMED_BY_CONTENT:
                base = {**base, 'metadata': {**base['metadata'], 'name': f'twin-{random.getrandbits(32):x}'}}
                if focus.path[0] not in {'metadata', 'status'} and focus.reach(base) < len(focus.path):
                    richer = Edit(focus.path, plausible(shapes[focus.path])).applied(base, subject.shape)
                    base = richer if random.random() < 0.7 else base
            writes = [(edit, _verb(subject, edit, random, table)) for edit in chosen]
            yield Step(f'round {start // ROUND}', partial(_round, subject, base, writes, table))

    def tables(self, subject: Subject, count: int, random: Random) -> Iterator[Step]:
        return self.updates(subject, count, random, table=True)


_PLANS = {
    'creates': Generator.creates,
    'protobuf': Generator.protobuf,
    'updates': Generator.updates,
    'tables': Generator.tables,
}


@dataclass(frozen=True, slots=True)
class Step:
    note: str
    play: Callable[[Session], Any]


def _play(subject: Subject, steps: list[Step], api: Session) -> None:
    if subject.definition:
        api.define(subject.definition)
    for step in steps:
        api.note = step.note
        step.play(api)


def _enriched(subject: Subject, base: Obj, path: Path, random: Random) -> Obj:
    """The base with a plausible value in a neighbouring field, for the rules that concern two fields."""
    depth = max(len(path) - random.choice((1, 2)), 0)
    near = [(p, shape) for p, shape, _ in subject.fields if p[:depth] == path[:depth] and len(p) == depth + 1]
    other, shape = random.choice(near)
    enum = shape.schema.get('enum')
    return Edit(other, random.choice(enum) if enum else plausible(shape)).applied(base, subject.shape)


def _create(base: Obj, obj: Obj, form: str, api: Session) -> Answer:
    body: Any = obj
    options: dict[str, Any] = {'fieldValidation': 'Strict'} if form == 'strict' else {}
    if form == 'yaml':
        body = goyaml.dump(obj).encode()
        options = {'headers': {'Content-Type': 'application/yaml'}}
    elif form == 'repeated':
        body = (json.dumps(obj)[:-1] + f', "kind": "{obj["kind"]}"}}').encode()
    return _post(base, body, api, **options)


def _post(base: Obj, body: Any, api: Session, **options: Any) -> Answer:
    return api.send('POST', api.collection(base), body, dryRun='All', **options)


def _as_go_holds(obj: Obj, gates: Gates) -> Obj | None:
    """The object as a Go client would hold it; None if it does not fit its Go type."""
    group, _, version = obj['apiVersion'].rpartition('/')
    schema = find_builtin_schema(group, version, obj['kind'], gates)
    assert schema is not None
    try:
        return conform_to_schema(copy.deepcopy(obj), schema, 'Strict')[0]
    except DecodeError:
        return None


def _verb(subject: Subject, edit: Edit, random: Random, table: bool) -> tuple[str, str]:
    """Choose at random how an edit is written (a put or a type of patch), and to which subresource."""
    how = 'put' if table else random.choices(('put', *PATCHES), (6, 1, 1, 1, 2))[0]
    to_status = subject.has_status and (edit.path[0] == 'status') != (random.random() < 0.04)
    return how, 'status' if to_status else ''


def _round(subject: Subject, base: Obj, writes: list[tuple[Edit, tuple[str, str]]], table: bool, api: Session) -> None:
    with api.temporary():
        created = api.create(base)
        if not created.ok:
            return
        stored = _settled(api, created.body)
        name = api.note
        options: dict[str, Any] = {'dryRun': 'All', 'headers': TABLE if table else {}}
        if table:
            api.get(stored, headers=TABLE)
        for edit, (how, sub) in writes:
            api.note = f'{name}: {edit}'
            edited = edit.applied(stored, subject.shape)
            if how == 'put':
                api.send('PUT', api.path(stored, sub), _without_owners(edited, edit), **options)
            elif how == 'apply':
                api.patch(
                    stored, edit.applied(base, subject.shape), how, sub, fieldManager='other', force=True, **options
                )
            else:
                patch = list(_operations(stored, edited, '')) if how == 'json' else _merge_patch(stored, edited)
                api.patch(stored, patch, how, sub, **options)


def _settled(api: Session, obj: Obj) -> Obj:
    """The object once the API server's own loops have written its status."""
    if obj['kind'] not in _SETTLED:
        return obj
    name, states = _SETTLED[obj['kind']]
    api.until(lambda: api.condition(obj, name) in states)
    with api.unobserved():
        return dict(api.get(obj).body)


def _without_owners(obj: Obj, edit: Edit) -> Obj:
    """The object without managedFields, for a readable request. The server keeps those that an update leaves out."""
    if 'managedFields' in edit.path or not isinstance(obj.get('metadata'), dict):
        return obj
    return {**obj, 'metadata': {key: value for key, value in obj['metadata'].items() if key != 'managedFields'}}


def _merge_patch(old: Any, new: Any) -> Any:
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    changed = {key: _merge_patch(old.get(key), value) for key, value in new.items() if old.get(key, ABSENT) != value}
    return {**dict.fromkeys(key for key in old if key not in new), **changed}


def _operations(old: Any, new: Any, pointer: str) -> Iterator[Obj]:
    if isinstance(old, dict) and isinstance(new, dict):
        for key in sorted({**old, **new}):
            step = key.replace('~', '~0').replace('/', '~1')
            yield from _operations(old.get(key, ABSENT), new.get(key, ABSENT), f'{pointer}/{step}')
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, pair in enumerate(zip(old, new, strict=True)):
            yield from _operations(*pair, f'{pointer}/{index}')
    elif new is ABSENT:
        yield {'op': 'remove', 'path': pointer}
    elif old != new:
        yield {'op': 'add' if old is ABSENT else 'replace', 'path': pointer, 'value': new}
