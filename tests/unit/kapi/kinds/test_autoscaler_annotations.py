"""The annotations in which autoscaling/v1 carries the fields of v2."""

import orjson
import pytest

from kapi.kinds.autoscaling.annotations import PREFIX, take_annotations
from tests.support.kapi.kinds.valid import STORED

V2 = STORED['horizontalpodautoscalers'].resource


def taken(metrics):
    notes = {f'{PREFIX}metrics': orjson.dumps(metrics).decode(), 'other': 'stays'}
    found = take_annotations(notes, V2)
    assert notes == {'other': 'stays'}
    return found


def test_a_metric_in_the_annotation_gets_the_fields_of_v2():
    metric = {'type': 'Pods', 'pods': {'metricName': 'm', 'targetAverageValue': '2'}}
    pods = {'metric': {'name': 'm'}, 'target': {'type': 'AverageValue', 'averageValue': '2'}}
    assert taken([metric]) == {'spec.metrics': [{'type': 'Pods', 'pods': pods}]}


@pytest.mark.parametrize('metrics', [1, [1], [{'type': 'Pods', 'pods': 'text'}]])
def test_an_annotation_of_the_wrong_shape_is_dropped(metrics):
    assert taken(metrics) == {}
