"""Validation, defaults and warnings of Kubernetes, as the tables in `tests/golden/validation` state them.

A table starts with `= RESOURCE PATH | SOURCE FILE` and is applied to that resource's object in `valid.yaml`.
A row is a merge patch at PATH, then `=>` and the outcome. `BEFORE -> AFTER` is an update, through /status if AFTER
writes the status. The outcome is `ok`, `has {FIELDS}`, `warns TEXT; TEXT`, or all errors as `FIELD: TEXT; FIELD: TEXT`,
where FIELD is the end of an error's path and TEXT a part of its message; `$` marks the message's end.
`BEFORE ~> AFTER` is a resize. `lacks TEXT; TEXT` is about the stored object, and `shows COLUMN=TEXT` about its table.

The tables state 1.33. A row in their subfolder `changes/` begins with the releases that have its outcome:
`1.35` for all from that one on, or `1.34-1.35`. The release before them must have another outcome.
"""

import copy
import re
from dataclasses import dataclass, replace
from datetime import UTC, datetime

import pytest
import yaml

from kapi.registry.table import cells, columns_of
from kapi.registry.wording import worded
from kapi.schemas import schema_for
from kapi.schemas.decode import DecodeError, conform_to_schema
from kapi.server.parts import CONTAINER_RESOURCES
from kcore.features.gates import gates_of
from kcore.features.table import NEWEST, OLDEST_RELEASE
from tests.support.kapi.kinds.valid import STORED, TABLES, VALID


@dataclass(frozen=True)
class Row:
    plural: str
    path: str
    patches: list[str]
    outcome: str
    resizes: bool
    minor: int = OLDEST_RELEASE

    @property
    def kind(self):
        return STORED[self.plural].under(gates_of(f'1.{self.minor}'))

    @property
    def strategy(self):
        return self.kind.strategy

    def patched(self, obj, patch):
        """`obj` with the patch, as the server decodes it. A field that the schema lacks fails the test."""
        obj = place = copy.deepcopy(obj)
        for step in filter(None, self.path.split('.')):
            place = place[int(step)] if step.isdecimal() else place.setdefault(step, {})
        merge(place, yaml.load(f'{{{patch}}}', yaml.CSafeLoader))
        return conform_to_schema(obj, schema_for(self.kind.resource, self.strategy.gates), 'Strict')[0]

    def written(self):
        """The new object, the old one, the errors, and the warnings that precede validation."""
        metadata = {'name': 'x', 'namespace': 'n', 'uid': 'u'}
        new = self.patched(
            {'kind': STORED[self.plural].resource.kind, 'metadata': metadata, **VALID[self.plural]}, self.patches[0]
        )
        status = new.get('status')
        self.strategy.default(new)
        warnings = self.strategy.adapt(new, None)
        self.strategy.prepare(new, None)
        if len(self.patches) == 1:
            return new, None, list(self.strategy.validate(new, None)), warnings
        old = new | {'status': status} if status else new
        stored = copy.deepcopy(old)
        new, errors, warnings = self._updated(old)
        assert old == stored, 'admission gets this object as `oldObject`'
        return new, old, errors, warnings

    def _updated(self, old):
        new = self.patched(old, self.patches[1])
        if self.resizes:
            new = CONTAINER_RESOURCES.shape(self.kind, new, old)
            CONTAINER_RESOURCES.default(self.kind, new, old)
            return new, list(CONTAINER_RESOURCES.check(self.kind, new, old)), []
        of_status = (self.path or self.patches[1]).startswith('status')
        (self.strategy.default_status if of_status else self.strategy.default)(new)
        warnings = self.strategy.adapt(new, old)
        if of_status:
            self.strategy.prepare_status(new, old)
            return new, list(self.strategy.validate_status(new, old)), warnings
        self.strategy.prepare(new, old)
        return new, list(self.strategy.validate(new, old)), warnings


def merge(target, patch):
    for key, value in patch.items():
        if isinstance(value, dict) and isinstance(target.get(key), dict):
            merge(target[key], value)
        elif value is None:
            target.pop(key, None)
        else:
            target[key] = value


def read_rows(folder):
    """The place, the releases and the content of each row."""
    for file in sorted(folder.glob('*.txt')):
        for number, line in enumerate(file.read_text().splitlines(), 1):
            if line.startswith('= '):
                plural, _, path = line[2:].partition(' | ')[0].partition(' ')
            elif line:
                first, last, writes, outcome = ROW.fullmatch(line).groups()
                row = Row(plural, path, [p.strip() for p in re.split('[-~]>', writes)], outcome, '~>' in writes)
                yield f'{file.name}:{number}', range(int(first or OLDEST_RELEASE), int(last or NEWEST) + 1), row


ROW = re.compile(r'(?:1\.(\d\d)(?:-1\.(\d\d))? )?(.*?)=> (.*)')
ROWS = {line: row for line, _, row in read_rows(TABLES)}


def check(row):
    new, old, errors, early = row.written()
    errors = [worded(error, row.strategy.gates) for error in errors]
    word, _, rest = row.outcome.partition(' ')
    if word == 'shows':
        name, _, text = rest.partition('=')
        table = dict(zip((c.name for c in columns_of(row.kind)), cells(row.kind, new, datetime.now(UTC)), strict=True))
        assert str(table.get(name)) == text
    elif word == 'lacks':
        assert errors == []
        assert [text for text in rest.split('; ') if text in str(new)] == []
    elif word in {'ok', 'has', 'warns'}:
        assert errors == []
        warnings = [*early, *row.strategy.warnings(new, old)]
        texts = rest.split('; ') if word == 'warns' else []
        assert len(warnings) == len(texts), warnings
        assert all(any(text in warning for warning in warnings) for text in texts), warnings
        assert word != 'has' or row.patched(new, rest[1:-1]) == new
    else:
        wanted = [error.split(': ', 1) for error in row.outcome.split('; ')]
        assert len(errors) == len(wanted), errors
        for field, text in wanted:
            assert any(error.field.endswith(field) and text in f'{error.message}$' for error in errors), errors


def failure_of(row, minor):
    try:
        check(replace(row, minor=minor))
    except (AssertionError, DecodeError) as error:
        return repr(error)
    return None


@pytest.mark.parametrize('line', ROWS)
def test_a_write_has_upstreams_outcome(line):
    check(ROWS[line])


def test_a_change_holds_in_its_releases_and_not_in_the_one_before():
    wrong = []
    for line, minors, row in read_rows(TABLES / 'changes'):
        wrong += [f'{line} in 1.{minor}: {why}' for minor in minors if (why := failure_of(row, minor))]
        gate = row.kind.gate
        earlier = minors[0] - 1
        if (not gate or gates_of(f'1.{earlier}').is_enabled(gate)) and not failure_of(row, earlier):
            wrong.append(f'{line} holds a release earlier')
    assert not wrong, '\n'.join(wrong)


def test_every_kind_has_a_table():
    rows = [*ROWS.values(), *(row for _, _, row in read_rows(TABLES / 'changes'))]
    assert {row.plural for row in rows} == STORED.keys() - {'customresourcedefinitions'}


def test_an_object_stored_before_a_rule_existed_still_takes_labels_finalizers_and_status():
    for line, row in ROWS.items():
        stored, *_ = row.written()
        new = copy.deepcopy(stored)
        new['metadata'] |= {'labels': {'new': 'label'}, 'finalizers': ['example.com/hold']}
        assert not list(row.strategy.validate_status(new, stored)), line
        row.strategy.prepare(new, stored)
        assert not list(row.strategy.validate(new, stored)), line
