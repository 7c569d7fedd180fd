"""The line and column at which an error's field is written."""

import pytest

from kcore.yamlplace import place

TEXT = """\
rule: 1
rules:
- level: a
- level: b
labels:
  a.b/c: 1
only:
- name: x
---
kind: Second
"""


@pytest.mark.parametrize(
    ('path', 'document', 'found'),
    [
        ('rule', None, ':1:1'),
        ('rules', None, ':2:1'),
        ('rules[1].level', None, ':4:3'),
        ('rules[1].absent', None, ':4:3'),
        ('rules[2].level', None, ':2:1'),
        ('rules.level', None, ':2:1'),
        ('only.name', None, ':8:3'),
        ('only[1]', None, ':7:1'),
        ('labels.a.b/c', None, ':6:3'),
        ('labels[a.b/c]', None, ':6:3'),
        ('labels.a.b/c.below', None, ':6:3'),
        ('kind', None, ':10:1'),
        ('ruled', None, ''),
        ('kind', 0, ':1:1'),
        ('rules', 1, ':10:1'),
        ('rules', 2, ''),
    ],
)
def test_a_field_is_placed_at_its_key_or_at_its_nearest_parent_that_is_written(path, document, found):
    assert place(TEXT, path, document) == found


def test_json_has_places_too_unless_it_is_not_yaml():
    assert place('{"a": [1,\n 2]}', 'a[1]') == ':2:2'
    assert place('{"a": 1} {"a": 2}', 'a') == ''
