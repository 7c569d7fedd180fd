"""YAML by Go's grammar: what one tool writes means the same to the other. Expected values: goyaml.v2 resolve.go."""

from __future__ import annotations

import pytest
import yaml

from kcore import goyaml


@pytest.mark.parametrize(
    ('text', 'value'),
    [
        ('12:30:45', '12:30:45'), ('1e3', 1000), ('=', '='), ('08', 8), ('010', 8), ('0o17', 15), ('0x1F', 31),
        ('0b11', 3), ('1_000', 1000), ('2020-01-02', '2020-01-02'), ('.5', 0.5), ('1.', 1), ('-5e-3', -0.005),
        ('+7', 7),
        ('1.2.3', '1.2.3'), ('<<', '<<'), ('yes', True), ('Off', False), ('~', None), ('', None), ('"08"', '08'),
        ('1234e5', 123400000), ('0x', '0x'), ('99999999999999999999', 1e20), ('!!str 12', '12'),
    ],
)  # fmt: skip
def test_a_plain_scalar_is_read_as_go_reads_it(text, value):
    found = goyaml.load(f'- {text}')[0]
    assert (found, type(found)) == (value, type(value))


@pytest.mark.parametrize(
    'text',
    ['1e3', '08', '5e10', '1234e56', '12:30', 'y', 'N', 'null', '', '2020-01-02', '2020-01-02T03:04:05Z', '.inf', 'off',
     '0x1'],
)  # fmt: skip
def test_text_that_other_parsers_would_read_as_another_type_is_quoted(text):
    written = goyaml.dump([text])
    assert written == f'- "{text}"\n'
    assert yaml.safe_load(written) == goyaml.load(written) == [text]


def test_plain_text_lines_and_numbers_are_written_as_go_writes_them():
    assert (
        goyaml.dump({'b': 'a\nb\n', 'a': 1000.0, 'c': [0.5, '1.2.3', 'v1']})
        == 'a: 1000\nb: |\n  a\n  b\nc:\n- 0.5\n- 1.2.3\n- v1\n'
    )


def test_json_is_read_by_json_rules_even_with_several_documents_in_a_row():
    assert list(goyaml.load_all(b'\xef\xbb\xbf{"a": "\\ud83d\\ude00"}\n {"b": 1}\n')) == [{'a': '\U0001f600'}, {'b': 1}]


def test_text_that_only_begins_like_json_is_read_as_yaml():
    assert list(goyaml.load_all('{a: b}\n---\n{c: 1}')) == [{'a': 'b'}, {'c': 1}]
