"""The limits of an object that a conversion webhook returns."""

import orjson
import pytest

from kapi.crd.review import BadConversion, converted_objects
from kapi.schemas.sizes import DEPTH_MAX
from kcore.meta.names import ANNOTATIONS_MAX_BYTES

REVIEW = {'apiVersion': 'apiextensions.k8s.io/v1', 'kind': 'ConversionReview'}


def thing(version, levels=2, **metadata):
    spec = orjson.loads('{"a":' * (levels - 1) + '1' + '}' * (levels - 1))
    return {'apiVersion': f'a.io/{version}', 'kind': 'Thing', 'metadata': {'name': 'a', **metadata}, 'spec': spec}


def accepted(before, after):
    sent = REVIEW | {'request': {'uid': 'u', 'desiredAPIVersion': 'a.io/v2', 'objects': [before]}}
    response = {'uid': 'u', 'result': {'status': 'Success'}, 'convertedObjects': [after]}
    [found] = converted_objects(sent, orjson.dumps(REVIEW | {'response': response}))
    return found


def test_a_conversion_may_return_too_deep_a_nesting_only_if_it_got_one():
    assert accepted(thing('v1'), thing('v2', DEPTH_MAX)) == thing('v2', DEPTH_MAX)
    deep = thing('v2', DEPTH_MAX + 1)
    assert accepted(thing('v1', DEPTH_MAX + 1), deep) == deep
    with pytest.raises(BadConversion, match=f'at index 0: the object is nested deeper than {DEPTH_MAX} levels'):
        accepted(thing('v1', DEPTH_MAX), deep)


def test_a_conversion_may_add_annotations_up_to_their_limit_of_bytes():
    text = 'é' * (ANNOTATIONS_MAX_BYTES // 2 - 1)
    largest = thing('v2', annotations={'ab': text})
    assert accepted(thing('v1'), largest) == largest
    with pytest.raises(BadConversion, match=r'metadata\.annotation: Too long'):
        accepted(thing('v1'), thing('v2', annotations={'abc': text}))
