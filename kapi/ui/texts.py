"""The dashboard's YAML: an object as text, the objects of a text, and the places of fields in it. Pure.

The browser has no YAML of its own, so a text means there what it means to `kctl apply`.
"""

from collections.abc import Sequence
from typing import Any, NoReturn

import yaml

from kapi.errors import BadRequest, TooLarge
from kcore import goyaml, manifests, yamlplace, yamltree
from kcore.meta.objects import Obj

VALUES_MAX = 100_000
"""The most values in a text or an object, with keys and with aliases expanded."""
CHARS_MAX = 8 << 20
"""The most characters of the same, as YAML with its indentation. Aliases and nesting can multiply the input's size."""
FIELDS_MAX = 20
"""The most fields that one request may locate."""


class _Budget:
    """Counts the values and characters of one request, before they are written out."""

    def __init__(self) -> None:
        self._values = 0
        self._chars = 0

    def spend(self, value: Any, depth: int = 0) -> None:
        """Raises TooLarge."""
        self._values += 1
        self._chars += 2 * depth
        if isinstance(value, str):
            self._chars += len(value) + 2 * depth * sum(map(value.count, '\n\u2028\u2029'))
        if self._values > VALUES_MAX or self._chars > CHARS_MAX:
            raise TooLarge(f'The dashboard takes YAML of up to {VALUES_MAX:,} values and {CHARS_MAX >> 20} MiB.')
        if isinstance(value, dict | list):
            if depth == yamltree.DEPTH_MAX:
                raise TooLarge(f'The dashboard takes YAML of up to {yamltree.DEPTH_MAX} levels.')
            for inner in (*value, *value.values()) if isinstance(value, dict) else value:
                self.spend(inner, depth + 1)


def write(value: Any) -> Obj:
    """`{text}`: the YAML of a value, with its keys in their order. Raises TooLarge."""
    _Budget().spend(value)
    return {'text': goyaml.dump(value, sort_keys=False)}


def read(text: bytes) -> Obj:
    """`{items}`, each with its `object`, the index of its `document` and its fields' `prefix`; or the first `problem`.

    A problem is no error of the request: it may quote a Secret, and the audit log keeps errors. Raises TooLarge.
    """
    items: list[Obj] = []
    budget = _Budget()
    index = 0
    try:
        text = manifests.as_kubectl_splits(text)
        for index, document in enumerate(_documents(text)):
            for obj, prefix in () if document is None else manifests.objects(document):
                budget.spend(obj)  # the items of a List repeat its type and their prefix
                budget.spend(prefix)
                items.append({'object': obj, 'document': index, 'prefix': prefix})
    except manifests.NotAnObject as e:
        return _problem(str(e), *yamlplace.positions(text, [e.field], index))
    except yaml.MarkedYAMLError as e:
        mark = e.problem_mark
        return _problem(str(e.problem or e.context), (mark.line + 1, mark.column + 1) if mark else None)
    except goyaml.ERRORS as e:
        return _problem(goyaml.complaint(e, 'The text'), None)
    return {'items': items}


def locate(text: bytes, document: int, fields: Sequence[str]) -> Obj:
    """`{places}`: the `line` and `column` of each field in one document. Raises BadRequest, TooLarge."""
    if len(fields) > FIELDS_MAX:
        raise BadRequest(f'at most {FIELDS_MAX} fields can be located')
    if 'problem' in read(text):
        raise BadRequest('the text does not consist of objects')
    return {'places': [_place(at) for at in yamlplace.positions(manifests.as_kubectl_splits(text), fields, document)]}


def _documents(text: bytes) -> list[Any]:
    """All documents, so that the whole text is within the limits when `yamlplace` gets it.

    A repeated key is refused, because one of its values would be lost.
    """

    def refuse(repetition: Exception) -> NoReturn:
        raise repetition

    budget = _Budget()
    documents = []
    for document in goyaml.load_all_leniently(text, refuse, values_max=VALUES_MAX):
        budget.spend(document)
        documents.append(document)
    return documents


def _problem(message: str, position: tuple[int, int] | None) -> Obj:
    return {'problem': {'message': message, **_place(position)}}


def _place(position: tuple[int, int] | None) -> Obj:
    line, column = position or (1, 1)
    return {'line': line, 'column': column}
