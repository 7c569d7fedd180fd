"""YAML by Go's grammar: what one tool writes means the same to the other. Expected values: goyaml.v2 resolve.go."""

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


@pytest.mark.parametrize(
    ('text', 'value'),
    [
        ('{"a": [80.0, 8e1, 1.5, 99999999999999999999]}', {'a': [80, 80, 1.5, 1e20]}),
        ('{"a": NaN}', {'a': 'NaN'}),
        ('[&a 1, &a 2, *a]', [1, 2, 2]),
        ('[!Ref x, !!set {a}, !!omap [a: 1]]', ['x', {'a': None}, [{'a': 1}]]),
        ('{1: a, true: b}', {'1': 'a', 'true': 'b'}),
        ('{a: 1, <<: {a: 2, b: 2}, b: 3}', {'a': 2, 'b': 3}),
        ('{a: 1, a: 2}', {'a': 2}),
    ],
)
def test_a_document_has_the_value_that_kubectl_sends(text, value):
    """The values are those that kubectl 1.33.4 prints for `label --local`."""
    assert repr(goyaml.load(text)) == repr(value)


def refusal(load, text):
    with pytest.raises(goyaml.ERRORS) as caught:
        load(text)
    return goyaml.complaint(caught.value, 'f')


ABUSIVE = {
    'lists': ('[' * 500_000, 'nested too deeply'),
    'dashes': ('- ' * 500_000, 'nested too deeply'),
    'json': ('{"a":' * 100_000 + '1' + '}' * 100_000, 'nested too deeply'),
    'json that Python reads': ('{"a":' * 600 + '1' + '}' * 600, 'nested too deeply'),
    'itself': ('a: &a [*a]', "f:1:8: anchor 'a' value contains itself"),
    'aliases of aliases': (
        '- &a0 [x]\n' + ''.join(f'- &a{n + 1} [{f"*a{n}, " * 10}]\n' for n in range(12)), 'excessive aliasing',
    ),
    'aliases of a long text': (f'[&a {"x" * 500_000}, {"*a, " * 50_000}]', 'excessive aliasing'),
}  # fmt: skip


@pytest.mark.parametrize('reader', ['load', 'load_settings'])
@pytest.mark.parametrize('name', ABUSIVE)
def test_deep_endless_and_exploding_documents_are_refused(reader, name):
    text, said = ABUSIVE[name]
    assert said in refusal(getattr(goyaml, reader), text)


def test_the_documents_of_a_stream_share_one_budget_for_aliases():
    document = '- &a0 [x]\n' + ''.join(f'- &a{n + 1} [{f"*a{n}, " * 10}]\n' for n in range(4))
    assert 'excessive aliasing' in refusal(lambda text: list(goyaml.load_all(text)), f'{document}---\n' * 100)


@pytest.mark.parametrize(
    ('text', 'said'),
    [
        ('a: 1\nb:\n  c: 1\n  "c": 2\n', 'f:4:3: key "c" is repeated; line 3 has it too'),
        ('{\n\t"a": 1,\n\t"a": 2\n}', 'f:3:2: key "a" is repeated; line 2 has it too'),
        ('a: 1\n---\nb: 2\n', 'f:2:1: a second document begins here'),
        ('#' * (goyaml.SETTINGS_BYTES_MAX + 1), 'f: is larger than 1 MiB'),
    ],
    ids=lambda text: text[:20],
)
def test_a_file_of_settings_that_would_lose_a_part_is_refused(text, said):
    assert refusal(goyaml.load_settings, text).startswith(said)


def test_settings_may_override_what_they_merge_and_stand_between_separators():
    text = '---\n---\n{a: 1.10, <<: {a: 2, b: 2, c: on}, b: }\n---\n'
    assert goyaml.load_settings(text) == {'a': 1.1, 'b': None, 'c': True}
    assert goyaml.load_settings(text, as_text=True) == {'a': '1.10', 'b': None, 'c': 'on'}


@pytest.mark.parametrize(
    ('text', 'said'),
    [('a:\n\tb: 1', 'indent with spaces'), ('a:\xa01\nb: 2', 'no-break space'), ('```yaml\na: 1\n```', 'Markdown')],
)
def test_an_error_names_what_an_editor_or_a_web_page_has_left_in_the_text(text, said):
    assert said in refusal(goyaml.load, text.encode())
    assert said in refusal(goyaml.load_settings, text)


@pytest.mark.parametrize('value', [b'bytes', {1}, 1j])
def test_a_value_that_json_lacks_is_not_written(value):
    with pytest.raises(TypeError, match=f'YAML cannot have a value of type {type(value).__name__}'):
        goyaml.dump({'a': [value]})


def test_scalars_are_written_as_json_has_them_and_a_float_beyond_the_integers_stays_one():
    assert goyaml.dump([None, True, 3, 2.0, 1e30, (), {}]) == '- null\n- true\n- 3\n- 2\n- 1e+30\n- []\n- {}\n'


def test_keys_are_sorted_unless_their_order_is_asked_for():
    assert goyaml.dump({'b': 1, 'a': 2}) == ''.join(goyaml.dump_in_pieces({'b': 1, 'a': 2})) == 'a: 2\nb: 1\n'
    assert goyaml.dump({'b': 1, 'a': 2}, sort_keys=False) == 'b: 1\na: 2\n'


@pytest.mark.parametrize(('depth', 'is_block'), [(63, True), (64, False)])
def test_deeply_nested_lines_are_quoted_so_that_their_indentation_does_not_multiply_the_size(depth, is_block):
    value = 'a\nb\n'
    for _ in range(depth):
        value = [value]
    written = goyaml.dump(value)
    assert ('|' in written) == is_block
    assert goyaml.load(written) == value


def test_a_large_document_is_written_in_a_few_pieces():
    pieces = list(goyaml.dump_in_pieces(['a' * 20] * 5_000))
    assert [bool(piece) for piece in pieces] == [True] * 3
    assert ''.join(pieces) == f'- {"a" * 20}\n' * 5_000


def test_a_long_line_is_not_folded_and_its_letters_are_not_escaped():
    text = 'é ' * 100 + 'é'
    assert goyaml.dump({'a': text}) == f'a: {text}\n'


@pytest.mark.parametrize('text', ['[1, 2, 3, 4]', '[[1], [2]]', '[&a [1], *a]', '[1, 2, 3, 4]\n---\n[1, 2, 3, 4]'])
def test_each_document_may_have_as_many_values_as_the_limit_and_no_more(text):
    def load(values_max):
        return list(goyaml.load_all_leniently(text, pytest.fail, values_max=values_max))

    assert load(5) == list(goyaml.load_all(text))
    assert 'too many values: YAML may have 4' in refusal(load, 4)
