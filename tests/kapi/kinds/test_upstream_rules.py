"""Validation, defaults and warnings of Kubernetes 1.33, as the tables in `upstream/` state them.

A table starts with `= RESOURCE PATH | SOURCE FILE` and is applied to that resource's object in `upstream/valid.yaml`.
A row is a merge patch at PATH, then `=>` and the outcome. `BEFORE -> AFTER` is an update, through /status if AFTER
writes the status. The outcome is `ok`, `has {FIELDS}`, `warns TEXT; TEXT`, or all errors as `FIELD: TEXT; FIELD: TEXT`,
where FIELD is the end of an error's path and TEXT a part of its message.
"""

import copy
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from kapi.kinds import GOVERNING, KINDS
from kapi.schemas import schema_for
from kapi.schemas.decode import conform
from kcore.features.gates import gates_of

TABLES = Path(__file__).parent / 'upstream'
VALID = yaml.load((TABLES / 'valid.yaml').read_text(), yaml.CSafeLoader)
STORED = {kind.resource.plural: kind for kind in (*KINDS, *GOVERNING) if kind.alias is None}


@dataclass(frozen=True)
class Row:
    plural: str
    path: str
    patches: list[str]
    outcome: str

    @property
    def strategy(self):
        return STORED[self.plural].under(gates_of('1.33')).strategy

    def patched(self, obj, patch):
        """`obj` with the patch, as the server decodes it. A field that the schema lacks fails the test."""
        obj = place = copy.deepcopy(obj)
        for step in filter(None, self.path.split('.')):
            place = place[int(step)] if step.isdecimal() else place.setdefault(step, {})
        merge(place, yaml.load(f'{{{patch}}}', yaml.CSafeLoader))
        return conform(obj, schema_for(STORED[self.plural].resource), 'Strict')[0]

    def written(self):
        """The new object, the old one, the errors, and the warnings that precede validation."""
        metadata = {'name': 'x', 'namespace': 'n', 'uid': 'u'}
        new, old = (
            self.patched(
                {'kind': STORED[self.plural].resource.kind, 'metadata': metadata, **VALID[self.plural]}, self.patches[0]
            ),
            None,
        )
        status = new.get('status')
        self.strategy.default(new)
        warnings = self.strategy.adapt(new, None)
        self.strategy.prepare(new, None)
        if len(self.patches) == 2:
            old = new | {'status': status} if status else new
            new = self.patched(old, self.patches[1])
            of_status = (self.path or self.patches[1]).startswith('status')
            (self.strategy.default_status if of_status else self.strategy.default)(new)
            warnings = self.strategy.adapt(new, old)
            if of_status:
                self.strategy.prepare_status(new, old)
                return new, old, list(self.strategy.validate_status(new, old)), warnings
            self.strategy.prepare(new, old)
        return new, old, list(self.strategy.validate(new, old)), warnings


def merge(target, patch):
    for key, value in patch.items():
        if isinstance(value, dict) and isinstance(target.get(key), dict):
            merge(target[key], value)
        elif value is None:
            target.pop(key, None)
        else:
            target[key] = value


def read_rows():
    for file in sorted(TABLES.glob('*.txt')):
        for number, line in enumerate(file.read_text().splitlines(), 1):
            if line.startswith('= '):
                plural, _, path = line[2:].partition(' | ')[0].partition(' ')
            elif line:
                patches, _, outcome = line.partition('=> ')
                yield f'{file.name}:{number}', Row(plural, path, [p.strip() for p in patches.split('->')], outcome)


ROWS = dict(read_rows())


@pytest.mark.parametrize('line', ROWS)
def test_a_write_has_upstreams_outcome(line):
    row = ROWS[line]
    new, old, errors, early = row.written()
    word, _, rest = row.outcome.partition(' ')
    if word in {'ok', 'has', 'warns'}:
        assert errors == []
        warnings, texts = [*early, *row.strategy.warnings(new, old)], rest.split('; ') if word == 'warns' else []
        assert len(warnings) == len(texts), warnings
        assert all(any(text in warning for warning in warnings) for text in texts), warnings
        assert word != 'has' or row.patched(new, rest[1:-1]) == new
    else:
        wanted = [error.split(': ', 1) for error in row.outcome.split('; ')]
        assert len(errors) == len(wanted), errors
        assert all(any(e.field.endswith(field) and text in e.message for e in errors) for field, text in wanted), errors


def test_every_kind_has_a_table():
    assert {row.plural for row in ROWS.values()} == STORED.keys() - {'customresourcedefinitions'}


def test_an_object_stored_before_a_rule_existed_still_takes_labels_finalizers_and_status():
    for line, row in ROWS.items():
        stored, *_ = row.written()
        new = copy.deepcopy(stored)
        new['metadata'] |= {'labels': {'new': 'label'}, 'finalizers': ['example.com/hold']}
        assert not list(row.strategy.validate_status(new, stored)), line
        row.strategy.prepare(new, stored)
        assert not list(row.strategy.validate(new, stored)), line
