"""The selectors in an access review. Source: pkg/apis/authorization/validation, pkg/registry/authorization/util."""

import pytest

from kapi.kinds.authorization.rules import AccessReviewStrategy, ignored_selectors

LABELS = 'labelSelector'
FIELDS = 'fieldSelector'


def requirement(operator, *values, key='a'):
    return {'key': key, 'operator': operator, 'values': list(values)}


def requires(operator, *values, key='a'):
    return {'requirements': [requirement(operator, *values, key=key)]}


def refusals(key, selector):
    review = {'metadata': {}, 'spec': {'user': 'ada', 'resourceAttributes': {key: selector}}}
    errors = AccessReviewStrategy().validate(review, None)
    return [f'{e.field.rpartition(".")[2]} {e.cause.removeprefix("FieldValue")}' for e in errors]


@pytest.mark.parametrize('key', [LABELS, FIELDS])
@pytest.mark.parametrize(('selector', 'refused'), [
    ({'rawSelector': 'a=b'}, []),
    ({}, ['requirements Required']),
    ({'rawSelector': 'a=b'} | requires('Exists'), ['rawSelector Invalid']),
    (requires('In', 'b'), []), (requires('In'), ['values Required']), (requires('NotIn'), ['values Required']),
    (requires('Exists'), []), (requires('Exists', 'b'), ['values Forbidden']),
    (requires('DoesNotExist'), []), (requires('DoesNotExist', 'b'), ['values Forbidden']),
    (requires('Newer'), []), (requires('Newer', 'b'), []),
])  # fmt: skip
def test_a_selector_is_raw_or_has_requirements_whose_values_suit_their_operator(key, selector, refused):
    assert refusals(key, selector) == refused


def test_only_a_label_selector_needs_the_syntax_of_labels():
    odd = requires('In', 'c d', key='a b')
    assert refusals(LABELS, odd) == ['key Invalid', 'values[0] Invalid']
    assert refusals(FIELDS, odd) == []
    assert refusals(FIELDS, requires('Exists', key='')) == ['key Required']


@pytest.mark.parametrize(('selector', 'ignored'), [
    (requires('In', 'b'), []), (requires('NotIn', 'b'), []),
    (requires('In', 'b', 'c'), [FIELDS]), (requires('Exists'), [FIELDS]), (requires('DoesNotExist'), [FIELDS]),
    (requires('Newer', 'b'), [FIELDS, LABELS]),
    ({'rawSelector': 'a=b'}, []), ({'rawSelector': '('}, [FIELDS, LABELS]),
])  # fmt: skip
def test_a_selector_that_the_server_cannot_express_is_reported_as_ignored(selector, ignored):
    reported = ignored_selectors({FIELDS: selector, LABELS: selector})
    assert list(reported) == [f'spec.resourceAttributes.{key} ignored due to parse error' for key in ignored]


def test_a_selector_with_one_known_operator_is_ignored_in_part():
    selector = {'requirements': [requirement('Exists'), requirement('Newer')]}
    [report] = ignored_selectors({LABELS: selector})
    assert report.endswith('labelSelector partially ignored due to parse error')
