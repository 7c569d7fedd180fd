"""Cells that several kinds print alike. Source of texts: pkg/printers/internalversion/printers.go."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any

from kapi.registry.kind import PrinterColumn, TextOf
from kcore.contracts import balancer
from kcore.meta.objects import Obj, get_path
from kcore.meta.selectors import format_selector
from kcore.meta.times import age

NONE = '<none>'
UNSET = '<unset>'
UNKNOWN = '<unknown>'
Cell = Callable[[Obj, datetime], Any]


def age_of(obj: Obj, now: datetime) -> str:
    return age((obj.get('metadata') or {}).get('creationTimestamp'), now)


AGE = PrinterColumn('Age', age_of, description='Time since the object was created.')


def changed_by(rule: str, column: PrinterColumn, cell: Cell) -> tuple[PrinterColumn, PrinterColumn]:
    """Two variants of a column: the given one before the release rule applies, and one with `cell` from then on."""
    return replace(column, until=rule), replace(column, value=cell, gate=rule)


def text(path: str, default: str = '') -> Cell:
    """A cell that shows the text at `path`, or `default` if that is absent or empty."""

    def cell(obj: Obj, _now: datetime) -> str:
        found = get_path(obj, path)
        return default if found in (None, '') else str(found)

    return cell


def number(path: str, default: int = 0) -> Cell:
    def cell(obj: Obj, _now: datetime) -> int:
        found = get_path(obj, path)
        return default if found is None else int(found)

    return cell


def flag(path: str) -> Cell:
    """A cell that shows the boolean at `path`; an absent field is False."""
    return lambda obj, _now: bool(get_path(obj, path))


def boolean(path: str) -> TextOf:
    """The boolean at `path` as the text `true` or `false`, for field selectors. An absent field is false."""
    return lambda obj: 'true' if get_path(obj, path) else 'false'


def age_at(path: str, default: str = UNKNOWN) -> Cell:
    """The age of the timestamp at `path`."""

    def cell(obj: Obj, now: datetime) -> str:
        found = get_path(obj, path)
        return age(found, now) if found else default

    return cell


def format_labels(values: Mapping[str, str] | None) -> str:
    return ','.join(f'{k}={v}' for k, v in sorted((values or {}).items())) or NONE


def labels_at(path: str) -> Cell:
    return lambda obj, _now: format_labels(get_path(obj, path))


def selector_at(path: str) -> Cell:
    return lambda obj, _now: format_selector(get_path(obj, path))


def containers_cell(field: str, path: str = 'spec.template.spec') -> Cell:
    """Comma-joined names or images of a template's containers."""

    def cell(obj: Obj, _now: datetime) -> str:
        spec = get_path(obj, path) or {}
        return ','.join(str(c.get(field, '')) for c in spec.get('containers') or ())

    return cell


CONTAINERS = PrinterColumn(
    'Containers', containers_cell('name'), priority=1, description='Names of the containers in the template.'
)
IMAGES = PrinterColumn(
    'Images', containers_cell('image'), priority=1, description='Images of the containers in the template.'
)
SELECTOR = PrinterColumn(
    'Selector', selector_at('spec.selector'), priority=1, description='Label selector of the owned pods.'
)


def balancer_addresses(obj: Obj) -> list[str]:
    """Where a load balancer is reached: of each entry its IP, or else its host name."""
    return sorted({text for entry in balancer.entries_of(obj) for text in balancer.printed(entry)} - {''})


def count_of(*paths: str) -> Cell:
    """How many entries the maps or lists at the paths have together."""
    return lambda obj, _now: sum(len(get_path(obj, path) or ()) for path in paths)
