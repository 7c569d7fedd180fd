"""The compiled validator holds the GIL, so it gets no object that may need more than a million checks."""

from unittest.mock import Mock

import pytest

from kapi.crd.values import Values

ENUM = {'enum': [*range(1_000)]}


@pytest.mark.parametrize(('items', 'is_compiled'), [(900, True), (1_100, False)])
@pytest.mark.parametrize(
    'schema',
    [
        ENUM,
        {'required': [f'field{n}' for n in range(1_000)]},
        {'allOf': [{}] * 1_000},
        {'anyOf': [{'enum': [*range(500)]}] * 2},
        {'oneOf': [ENUM]},
        {'not': {'enum': [*range(1, 1_001)]}},
        {'properties': {'a': ENUM, 'b': ENUM}},
    ],
    ids=['enum', 'required', 'allOf', 'anyOf', 'oneOf', 'not', 'only the costliest field'],
)
def test_a_thousand_checks_of_each_value_are_compiled_for_less_than_a_thousand_values(
    monkeypatch, schema, items, is_compiled
):
    compiled, judge = Mock(), Mock()
    monkeypatch.setattr('jsonschema_rs.Draft4Validator', compiled)
    monkeypatch.setattr('kapi.crd.values.Judge', judge)
    Values({'type': 'object', 'properties': {'x': {'type': 'array', 'items': schema}}}).validate({'x': [0] * items})
    assert (compiled().is_valid.called, judge.called) == (is_compiled, not is_compiled)
