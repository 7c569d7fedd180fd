"""`kctl volume rm` orders only those data deleted that nothing uses."""

import pytest

from kclient.errors import ApiError
from kcore.contracts.localvolumes import LOCALVOLUMES, SNAPSHOTCONTENTS
from kcore.meta.gvk import PERSISTENTVOLUMES
from kctl.main import main
from kctl.verbs.lib.session import Session

ORDER = {'metadata': {'resourceVersion': '7'}, 'spec': {'deleted': True}}
SNAPSHOT = {'snapshot': True}


class Api:
    """Has the LocalVolume `data`, and `lists` by resource. A number in place of a list is the status of a failure."""

    def __init__(self, spec, lists):
        self.objects = {LOCALVOLUMES.path(name='data'): {'metadata': {'resourceVersion': '7'}, 'spec': spec}}
        self.lists = {resource.path(): items for resource, items in lists.items()}
        self.writes = []

    def get(self, path):
        items = self.lists.get(path, [])
        if isinstance(items, int):
            raise ApiError({'code': items})
        return self.objects.get(path, {'items': items})

    def call(self, method, path, *, body, headers):
        self.writes.append(body)


def volume(name, path='/elsewhere'):
    return {PERSISTENTVOLUMES: [{'metadata': {'name': name}, 'spec': {'local': {'path': path}}}]}


@pytest.mark.parametrize(('spec', 'lists', 'is_deleted'), [
    ({}, volume('other'), True),
    ({}, volume('data'), False),
    ({}, volume('by-hand', '/store/data/data'), False),
    ({}, {PERSISTENTVOLUMES: 500}, False),
    ({'new': True}, {}, False),
    (SNAPSHOT, {}, True),
    (SNAPSHOT, {SNAPSHOTCONTENTS: [{'status': {'snapshotHandle': 'data'}}]}, False),
    (SNAPSHOT, {SNAPSHOTCONTENTS: 404}, False),
])  # fmt: skip
def test_only_retained_data_are_deleted_and_only_the_version_that_was_read(monkeypatch, spec, lists, is_deleted):
    api = Api(spec, lists)
    monkeypatch.setattr(Session, 'http', api)
    assert main(['volume', 'rm', 'data']) == (0 if is_deleted else 1)
    assert api.writes == ([ORDER] if is_deleted else [])
