"""Which request of the code under test has created an object, and so needs the right to create."""

from types import SimpleNamespace

import pytest

from kubeling.testing.calls import Call
from kubeling.testing.journal import Journal

KEY = '/registry/apps/deployments/default/web'
APPLY = ('patch', 'deployments', 'default', 'web')


@pytest.mark.parametrize(
    ('previous', 'calls', 'created'),
    [
        (None, [APPLY], [True]),
        (b'{}', [APPLY], [False]),
        (None, [('get', 'deployments', 'default', 'web')], [False]),
        (None, [('patch', 'deployments', 'other', 'web')], [False]),
        (None, [APPLY, APPLY], [False, True]),
        (None, [APPLY, ('patch', 'deployments', 'default', 'db')], [True, False]),
        (None, [APPLY, ('patch', 'services', 'default', 'web')], [True, False]),
    ],
)
def test_a_new_object_was_created_by_the_last_call_for_it_if_that_is_a_change(previous, calls, created):
    journal = Journal(SimpleNamespace(now=lambda: None, note_change=lambda: None))
    journal.calls += [Call(None, *call, request=None) for call in calls]
    journal.changed([SimpleNamespace(key=KEY, rv=2, value=b'{}', prev=previous, deleted=False)])
    assert [call.created for call in journal.calls] == created
