"""The owner references of objects that are embedded in a custom resource."""

import pytest

from kapi.crd.embedded import check_embedded
from kapi.crd.values import MISSING
from kcore.features.gates import gates_of
from tests.support.kapi.crd.schemas import fields
from tests.support.kapi.crd.things import INNER


@pytest.mark.parametrize(('release', 'field'), [('1.36', 'ownerReferences.uid'), ('1.37', 'ownerReferences[0].uid')])
def test_an_error_names_the_owner_of_an_embedded_object_by_index_from_1_37(release: str, field: str) -> None:
    schema = {'type': 'object', 'properties': {'inner': {'type': 'object', 'x-kubernetes-embedded-resource': True}}}
    kind = {'apiVersion': 'v1', 'kind': 'Pod'}
    inner = kind | {'metadata': {'ownerReferences': [kind | {'name': 'a'}]}}
    errors = check_embedded(gates_of(release), schema, {'inner': inner}, MISSING)
    assert [error.field for error in errors] == [f'inner.metadata.{field}']


def test_an_update_is_refused_only_for_the_errors_that_the_stored_object_lacks() -> None:
    def owned(**owner: str) -> dict:
        kind = {'apiVersion': 'v1', 'kind': 'Pod'}
        return {'inner': kind | {'metadata': {'ownerReferences': [kind | owner]}}}

    def refused(new: dict, old: dict) -> list[str]:
        return [error.field for error in check_embedded(gates_of('1.37'), fields(inner=INNER), new, old)]

    assert refused(owned(name='a'), owned(name='b')) == []
    assert refused(owned(), owned(name='b')) == ['inner.metadata.ownerReferences[0].name']
