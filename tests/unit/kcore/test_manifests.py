"""The documents of a text of manifests, as kubectl finds them."""

import pytest

from kcore import goyaml
from kcore.manifests import NotAnObject, as_kubectl_splits, objects

BOM = '\ufeff'
POD = {'apiVersion': 'v1', 'kind': 'Pod'}
EMPTY = {'metadata': {}}
NAMED = {'metadata': {'name': 'a', 'labels': {'b': None}}}


@pytest.mark.parametrize(('mark', 'encoding'), [('', 'utf-8'), (BOM, 'utf-8'), (BOM, 'utf-16-le'), (BOM, 'utf-16-be')])
@pytest.mark.parametrize(
    ('text', 'documents'),
    [
        ('a: é\n', [{'a': 'é'}]),
        ('a: |\n  last', [{'a': 'last\n'}]),
        (f'a: 1\n---\n{BOM}b: 2\n', [{'a': 1}, {'b': 2}]),
        ('a: 1\n---# next\nb: 2\n', [{'a': 1}, {'b': 2}]),
    ],
)
def test_the_documents_are_the_same_in_every_encoding(mark, encoding, text, documents):
    split = as_kubectl_splits((mark + text).encode(encoding))
    assert split.removeprefix(BOM.encode()) == as_kubectl_splits(text.encode())
    assert list(goyaml.load_all(split)) == documents


@pytest.mark.parametrize(
    ('document', 'found'),
    [
        (POD, [(POD | EMPTY, '')]),
        (POD | NAMED, [(POD | NAMED, '')]),
        (POD | {'items': [1]}, [(POD | EMPTY | {'items': [1]}, '')]),
        (POD | {'kind': 'List', 'items': None}, []),
        (POD | {'kind': 'List', 'items': [POD, POD]}, [(POD | EMPTY, 'items[0].'), (POD | EMPTY, 'items[1].')]),
        (POD | {'kind': 'PodList', 'items': [{}]}, [(POD | EMPTY, 'items[0].')]),
        (POD | {'kind': 'JobList', 'items': [POD]}, [(POD | EMPTY, 'items[0].')]),
        (POD | {'kind': 'AllowList'}, [(POD | EMPTY | {'kind': 'AllowList'}, '')]),
        (POD | {'kind': 'AllowList', 'items': 'a'}, [(POD | EMPTY | {'kind': 'AllowList', 'items': 'a'}, '')]),
    ],
)  # fmt: skip
def test_only_a_list_with_items_stands_for_other_objects(document, found):
    assert list(objects(document)) == found


@pytest.mark.parametrize(
    ('document', 'field', 'message'),
    [
        ([POD], '', 'an object is expected, not list'),
        ({'kind': 'Pod'}, 'apiVersion', 'an object without apiVersion'),
        (POD | {'kind': ''}, 'kind', 'an object without kind'),
        (POD | {'kind': 1}, 'kind', 'an object without kind'),
        (POD | {'metadata': []}, 'metadata', 'metadata: a mapping is expected, not list'),
        (POD | {'metadata': {'labels': ['a']}}, 'metadata.labels', 'metadata.labels: a mapping is expected, not list'),
        (POD | {'metadata': {'name': 1.1}}, 'metadata.name', 'text is expected, not float; put it in quotes'),
        (POD | {'metadata': {'annotations': {'a': False}}}, 'metadata.annotations.a', 'text is expected, not bool'),
        (POD | {'kind': 'PodList', 'items': [{}, 'a']}, 'items[1].', 'an object is expected, not str'),
        (POD | {'kind': 'List', 'items': [{'kind': 'Pod'}]}, 'items[0].apiVersion', 'an object without apiVersion'),
    ],
)
def test_a_document_that_is_no_object_is_refused_with_the_path_of_its_fault(document, field, message):
    with pytest.raises(NotAnObject, match=message) as refusal:
        list(objects(document))
    assert refusal.value.field == field
