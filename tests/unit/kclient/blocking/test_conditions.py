"""The conditions of `kubectl wait --for`."""

import pytest

from kclient.blocking.conditions import parse_condition
from kclient.blocking.errors import CommandError

OBJECT = {
    'metadata': {'generation': 2},
    'status': {'replicas': 3, 'conditions': [{'type': 'Ready', 'status': 'True'}, {'type': 'Done', 'status': 'False'}]},
}


@pytest.mark.parametrize(
    ('text', 'holds'),
    [
        ('create', True),
        ('condition=Ready', True),
        ('condition=ready=TRUE', True),
        ('condition=Ready=False', False),
        ('condition=Done', False),
        ('condition=Done=false', True),
        ('condition=Missing=False', False),
        ('jsonpath={.status.replicas}', True),
        ('jsonpath={.status.missing}', False),
        ('jsonpath={.status.replicas}=3', True),
        ("jsonpath={.status.replicas}='3'", True),
        ('jsonpath={.status.replicas}=30', False),
        ('jsonpath={.status.conditions[?(@.type=="Done")].status}=False', True),
    ],
)
@pytest.mark.parametrize('single', [False, True])
def test_a_condition_holds_only_for_an_object_that_exists_and_has_the_value(text, holds, single):
    assert parse_condition(text, single=single)(OBJECT) == holds
    assert not parse_condition(text, single=single)(None)


@pytest.mark.parametrize('text', ['delete', 'Delete'])
def test_a_deletion_is_complete_only_when_the_object_is_missing(text):
    assert parse_condition(text)(None)
    assert not parse_condition(text)({'metadata': {'deletionTimestamp': '2030-01-01T00:00:00Z'}})


@pytest.mark.parametrize(
    ('of_condition', 'of_status', 'holds'),
    [(None, None, True), (1, 2, False), (2, 1, True), (None, 1, False), (None, 2, True), ('1', 2, True)],
)
def test_a_condition_that_was_observed_before_the_latest_generation_does_not_count(of_condition, of_status, holds):
    condition = {'type': 'Ready', 'status': 'True', 'observedGeneration': of_condition}
    status = {'observedGeneration': of_status, 'conditions': [condition]}
    assert parse_condition('condition=Ready')(OBJECT | {'status': status}) == holds


def test_a_path_with_several_values_equals_nothing_and_is_an_error_for_kubectl():
    text = 'jsonpath={.status.conditions[*].type}'
    assert parse_condition(text)(OBJECT)
    assert not parse_condition(f'{text}=Ready Done')(OBJECT)
    with pytest.raises(CommandError, match='more than one value'):
        parse_condition(text, single=True)(OBJECT)


@pytest.mark.parametrize('text', ['', 'ready', 'condition', 'condition=', 'jsonpath=', 'jsonpath={.a}='])
def test_an_incomplete_condition_is_refused(text):
    with pytest.raises(CommandError, match=r'unrecognized condition|has to have a value'):
        parse_condition(text)
