"""JSONPath templates. like_kubectl/table.txt compares some with kubectl itself."""

import pytest

from kclient.blocking import jsonpath
from kclient.blocking.errors import CommandError

LIST = {
    'items': [
        {
            'metadata': {'name': 'a', 'labels': {'app.io/x': '1'}},
            'n': 1,
            'conds': [{'type': 'Ready', 'status': 'True'}],
        },
        {'metadata': {'name': 'b'}, 'n': 22, 'conds': [{'type': 'Ready', 'status': 'False'}, {'type': 'Other'}]},
    ],
    'kind': 'List',
    'flag': True,
    'nothing': None,
}


@pytest.mark.parametrize(
    ('template', 'text'),
    [
        ('{.kind}', 'List'),
        ('{.items[*].metadata.name}', 'a b'),
        ('{.items[0].metadata.name}{.items[-1].metadata.name}', 'ab'),
        ('{.items[0:1].metadata.name}', 'a'),
        ('{.items[*].n}', '1 22'),
        ('{.flag}', 'true'),
        ('{.items[0].metadata}', '{"labels":{"app.io/x":"1"},"name":"a"}'),
        (r'{.items[0].metadata.labels.app\.io/x}', '1'),
        ("{.items[0].metadata.labels['app.io/x']}", '1'),
        ('{.items[?(@.metadata.name=="b")].n}', '22'),
        ('{.items[?(@.n>5)].metadata.name}', 'b'),
        ('{.items[?(@.n != 1)].metadata.name}', 'b'),
        ('{.items[*].conds[?(@.type=="Ready")].status}', 'True False'),
        ('{range .items[*]}{.metadata.name}{"\\t"}{.n}{"\\n"}{end}', 'a\t1\nb\t22\n'),
        ('{range .items[*]}{range .conds[*]}{.type},{end};{end}', 'Ready,;Ready,Other,;'),
        ('name: {.items[0].metadata.name}!', 'name: a!'),
        ('{..name}', 'a b'),
        ('{$.kind}', 'List'),
        ('{.missing}', ''),
        ('{.nothing}', 'null'),
        ('{range .items[*]}{$.n},', '1,22,'),
        ("{'}\\x41'}{kind}", '}AList'),
    ],
)
def test_a_jsonpath_template_renders_the_expected_text(template, text):
    assert jsonpath.render(template, LIST) == text


@pytest.mark.parametrize('template', ['{.items', '{end}', '{.items[x]}', '{.items[9]}', '{.a b}', '{.items[?(]}'])
def test_a_broken_template_is_an_error(template):
    with pytest.raises(CommandError):
        jsonpath.render(template, LIST)
