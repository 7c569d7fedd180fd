"""Keeps this cluster's own endpoints current in a Service that a federation shares.

The hub's list of these endpoints is outdated while the hub is away, and other pods may get the addresses. So that list
only marks the Service as exported, and the endpoints come from the Service's own slices.
"""

from collections.abc import Callable, Iterable, Iterator

from kcore.contracts.clusterset import EXPORTED_ANNOTATION, SERVICE_LABEL
from kcore.meta.objects import Obj, annotations_of, labels_of, namespace_of

EXPORT_INDEX = 'export'


def export_of(piece: Obj) -> tuple[str, ...]:
    """Index function of EndpointSlices: the key of the local Service that it marks as exported."""
    exported = EXPORTED_ANNOTATION in annotations_of(piece)
    return (f'{namespace_of(piece)}/{labels_of(piece).get(SERVICE_LABEL)}',) if exported else ()


def current(pieces: Iterable[Obj], slices_of: Callable[[str], Iterable[Obj]]) -> Iterator[Obj]:
    """Yield the slices, with those of the local Service in place of the hub's list."""
    marks: dict[str, Obj] = {}
    for piece in pieces:
        keys = export_of(piece)
        if keys:
            marks[keys[0]] = piece['metadata']
        else:
            yield piece
    for key, metadata in marks.items():
        yield from (own | {'metadata': metadata} for own in slices_of(key))
