"""The documents of a text of manifests, as kubectl finds them."""

import pytest

from kcore import goyaml
from kcore.manifests import as_kubectl_splits

BOM = '\ufeff'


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
