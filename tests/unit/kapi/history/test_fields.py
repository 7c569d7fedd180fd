"""The differences between two versions of an object."""

import pytest

from kapi.history.fields import MASK, changed_fields
from tests.support.hush import hushed

OLD = hushed('1')
NEW = hushed('2')


@pytest.mark.parametrize(('secret', 'old', 'new'), [(False, OLD, NEW), (True, MASK, MASK)], ids=['shown', 'hidden'])
def test_a_secret_hides_its_data_and_annotations_and_shows_its_labels(secret, old, new):
    def version(text):
        values = {'a': text}
        return {'metadata': {'labels': values, 'annotations': values}, 'data': values, 'stringData': values}

    fields = changed_fields(version(OLD), version(NEW), secret=secret)
    assert [(field['path'], field['old'], field['new']) for field in fields] == [
        ('data.a', old, new),
        ('stringData.a', old, new),
        ('metadata.labels.a', OLD, NEW),
        ('metadata.annotations.a', old, new),
    ]
