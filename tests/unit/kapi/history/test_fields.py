"""The differences between two versions of an object."""

import pytest

from kapi.history.fields import MASK, changed_fields


@pytest.mark.parametrize(('secret', 'old', 'new'), [(False, '1', '2'), (True, MASK, MASK)])
def test_a_secret_hides_its_data_and_annotations_and_shows_its_labels(secret, old, new):
    def version(text):
        values = {'a': text}
        return {'metadata': {'labels': values, 'annotations': values}, 'data': values, 'stringData': values}

    fields = changed_fields(version('1'), version('2'), secret=secret)
    assert [(field['path'], field['old'], field['new']) for field in fields] == [
        ('data.a', old, new),
        ('stringData.a', old, new),
        ('metadata.labels.a', '1', '2'),
        ('metadata.annotations.a', old, new),
    ]
