"""Event in the newer group: the same stored objects as v1 Events, under other field names.

Source of the pairs: pkg/apis/events/v1/conversion.go.
"""

from dataclasses import replace

from kapi.kinds.base import PlainStrategy
from kapi.kinds.core import event
from kapi.kinds.core.event import INVOLVED, check_event, source_text
from kapi.kinds.field import IMMUTABLE, Field
from kapi.registry.kind import AliasView, Kind, PrinterColumn
from kapi.registry.metadata import STANDARD_FINALIZERS
from kcore.meta import gvk
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

_RENAMED = {
    'regarding': 'involvedObject',
    'note': 'message',
    'deprecatedSource': 'source',
    'deprecatedFirstTimestamp': 'firstTimestamp',
    'deprecatedLastTimestamp': 'lastTimestamp',
    'deprecatedCount': 'count',
    'reportingController': 'reportingComponent',
}
_BACK = {stored: served for served, stored in _RENAMED.items()}


class EventsV1Strategy(PlainStrategy):
    """The rules for writes through this group. They replace those of v1, and see the object in its stored form."""

    create_on_update = True
    rechecks_name = False

    def check(self, obj: Field) -> None:
        check_event(obj, 'reportingController')
        for name in obj['metadata']['finalizers']:
            if '/' not in name and name.value not in STANDARD_FINALIZERS:
                name.invalid('name is neither a standard finalizer name nor is it fully qualified')
        for series in obj.present('series'):
            if series['count'].number < 2:
                series['count'].holding('').invalid('should be at least 2')
            series['lastObservedTime'].require()

    def check_create(self, obj: Field) -> None:
        obj['eventTime'].require()
        if obj.get('type') not in {'Normal', 'Warning'}:
            obj['type'].holding('').invalid(f'has invalid value: {obj["type"].text}')
        for field in obj.filled('firstTimestamp', 'lastTimestamp', 'count', 'source'):
            field.holding('').invalid('needs to be unset')

    def check_update(self, obj: Field) -> None:
        fixed = (*_BACK, 'reason', 'type', 'eventTime', 'action', 'related', 'reportingInstance')
        for field in (obj[key] for key in fixed if (key == 'related' or obj[key] or obj[key].old) and obj[key].changed):
            field.named('reportingController' if field.key == 'reportingComponent' else field.key).invalid(IMMUTABLE)


def _to_served(obj: Obj) -> Obj:
    return {_BACK.get(k, k): v for k, v in obj.items()} | {'apiVersion': 'events.k8s.io/v1'}


def _to_stored(obj: Obj) -> Obj:
    return {_RENAMED.get(k, k): v for k, v in obj.items()} | {'apiVersion': 'v1'}


def _served_column(column: PrinterColumn) -> PrinterColumn:
    """Adapt a column to objects in their served form, of which a Table is made."""
    cell = column.value
    return replace(column, value=lambda obj, now: cell(_to_stored(obj), now)) if callable(cell) else column


KIND = Kind(
    resource=Resource('events.k8s.io', 'v1', 'events', 'Event'),
    strategy=EventsV1Strategy(),
    short=('ev',),
    columns=tuple(map(_served_column, event.KIND.columns)),
    name_first=False,
    selectable={f'regarding.{field}': f'involvedObject.{field}' for field in INVOLVED}
    | {'reason': 'reason', 'reportingController': source_text, 'type': 'type'},
    storage=gvk.EVENTS,
    alias=AliasView(event.KIND, _to_served, _to_stored, replaces_rules=True),
)
