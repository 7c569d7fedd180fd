"""The objects in a text of manifests, as kubectl finds them. `kctl` and the dashboard both read by these rules."""

import codecs
import re
from collections.abc import Iterator
from typing import Any

from kcore.meta.objects import Obj

_UTF16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
_BOM_AFTER_SEPARATOR = re.compile(rb'(\n---.*\n)\xef\xbb\xbf')


class NotAnObject(ValueError):
    """A document is valid YAML, but no Kubernetes object. `field` is the path of the fault in the document."""

    def __init__(self, message: str, field: str) -> None:
        super().__init__(message)
        self.field = field


def as_kubectl_splits(text: bytes) -> bytes:
    """The stream as YAML's parser must get it to find kubectl's documents.

    kubectl cuts at each line that begins with `---`, and ends every line. So each document may have a byte order mark,
    as after `cat`, and a block of text at the very end gets a newline.
    """
    if text[:2] in _UTF16:
        text = text.decode('utf-16').encode()
    text = _BOM_AFTER_SEPARATOR.sub(rb'\1', text).replace(b'\n---#', b'\n--- #')
    return text if text.endswith(b'\n') else text + b'\n'


def objects(document: Any, prefix: str = '') -> Iterator[tuple[Obj, str]]:
    """The objects of one document, each with the prefix of its fields' paths: `items[0].` in a List.

    Raises NotAnObject.
    """
    if not isinstance(document, dict):
        raise NotAnObject(f'an object is expected, not {type(document).__name__}', prefix)
    for field in ('apiVersion', 'kind'):
        if not isinstance(document.get(field), str) or not document[field]:
            raise NotAnObject(f'an object without {field}', prefix + field)
    meta = document.get('metadata')
    if meta is not None and not isinstance(meta, dict):
        raise NotAnObject(f'metadata: a mapping is expected, not {type(meta).__name__}', f'{prefix}metadata')
    if document['kind'].endswith('List') and isinstance(document.get('items', ''), list | None):
        kind = document['kind'].removesuffix('List')  # the items of a `PodList` do not repeat their type
        for index, item in enumerate(document['items'] or ()):
            typed = {'apiVersion': document['apiVersion'], 'kind': kind} if kind and isinstance(item, dict) else None
            yield from objects(typed | item if typed else item, f'{prefix}items[{index}].')
        return
    obj = {**document, 'metadata': meta or {}}
    _check_texts(obj['metadata'], prefix)
    yield obj, prefix


def _check_texts(meta: Obj, prefix: str) -> None:
    """Refuse metadata values that are not strings.

    YAML reads `1.10` as a number and `no` as a boolean, losing the text.
    """
    texts = {f'metadata.{field}': meta.get(field) for field in ('name', 'namespace')}
    for field in ('labels', 'annotations'):
        path = f'metadata.{field}'
        given = meta.get(field) or {}
        if not isinstance(given, dict):
            raise NotAnObject(f'{path}: a mapping is expected, not {type(given).__name__}', prefix + path)
        texts |= {f'{path}.{key}': value for key, value in given.items()}
    for path, value in texts.items():
        if not isinstance(value, str | None):
            raise NotAnObject(f'{path}: text is expected, not {type(value).__name__}; put it in quotes', prefix + path)
