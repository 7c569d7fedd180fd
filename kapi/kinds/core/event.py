"""Event: a report about an object. The same objects appear as v1 and as events.k8s.io/v1."""

from datetime import datetime

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import text
from kapi.registry.kind import Kind, PrinterColumn, TextOf
from kcore.meta import gvk, names
from kcore.meta.objects import Obj, get_path, namespace_of
from kcore.meta.times import age

_BYTES_MAX = {'reportingInstance': 128, 'action': 128, 'reason': 128, 'message': 1024}


class EventStrategy(PlainStrategy):
    """The write strategy of Events.

    An event with `eventTime` is of the newer style and has stricter rules. Source: core/validation/events.go.
    """

    create_on_update = True
    keeps_normal_form = True
    default_propagation = 'Unsupported'
    name_check = staticmethod(names.path_segment)

    def check(self, obj: Field) -> None:
        check_event(obj, 'reportingComponent')


def check_event(obj: Field, controller: str) -> None:
    """Validate an Event. `controller` is the name of the field `reportingComponent` in the request's group."""
    about = obj['involvedObject']['namespace']
    home = namespace_of(obj.value)
    if not obj['eventTime']:
        if home != (about.text or 'default'):
            about.invalid('does not match event.namespace')
        return
    if not about and home not in {'default', 'kube-system'}:
        about.invalid('does not match event.namespace')
    reporter = obj['reportingComponent'].named(controller)
    reporter.require()
    reporter.matches(names.label_key)
    for key, limit in _BYTES_MAX.items():
        if (key == 'message' or obj[key].require()) and len(obj[key].text.encode()) > limit:
            obj[key].holding('').invalid(f'can have at most {limit} characters')


def _seen(first: bool) -> PrinterColumn:
    def cell(event: Obj, now: datetime) -> str:
        moment = event.get('firstTimestamp') or event.get('eventTime')
        if not first:
            series = event.get('series')
            moment = series.get('lastObservedTime') if series else event.get('lastTimestamp') or moment
        return age(moment, now)

    if first:
        return PrinterColumn('First Seen', cell, priority=1, description='Time since it was first seen.')
    return PrinterColumn('Last Seen', cell, description='Time since it was last seen.')


def _object(event: Obj, _now: datetime) -> str:
    about = event.get('involvedObject') or {}
    kind = str(about.get('kind') or '').lower()
    name = str(about.get('name') or '')
    return f'{kind}/{name}' if name else kind


def _source(event: Obj, _now: datetime) -> str:
    source = event.get('source') or {}
    component = source.get('component') or event.get('reportingComponent') or ''
    instance = source.get('host') or event.get('reportingInstance') or ''
    return f'{component}, {instance}' if instance else str(component)


def _count(event: Obj, _now: datetime) -> int:
    series = event.get('series')
    return int(event.get('count') or 1) if series is None else int(series.get('count') or 0)


def _message(event: Obj, _now: datetime) -> str:
    return str(event.get('message') or '').strip()


_COLUMNS = (
    _seen(first=False),
    PrinterColumn('Type', text('type'), description='Normal or Warning.'),
    PrinterColumn('Reason', text('reason'), description='Why, in one word.'),
    PrinterColumn('Object', _object, description='What it is about.'),
    PrinterColumn('Subobject', text('involvedObject.fieldPath'), priority=1, description='Which part of that object.'),
    PrinterColumn('Source', _source, priority=1, description='Who reported it.'),
    PrinterColumn('Message', _message, description='What happened.'),
    _seen(first=True),
    PrinterColumn('Count', _count, 'string', priority=1, description='How often it happened.'),
    PrinterColumn('Name', 'metadata.name', format='name', priority=1, description='Name of the event.'),
)


def source_text(event: Obj) -> str:
    """The value of the field selector `source`."""
    return str(get_path(event, 'source.component') or event.get('reportingComponent') or '')


INVOLVED = ('kind', 'namespace', 'name', 'uid', 'apiVersion', 'resourceVersion', 'fieldPath')
_SELECTABLE: dict[str, str | TextOf] = {
    **{f'involvedObject.{field}': f'involvedObject.{field}' for field in INVOLVED},
    'reason': 'reason',
    'reportingComponent': 'reportingComponent',
    'source': source_text,
    'type': 'type',
}
KIND = Kind(
    resource=gvk.EVENTS,
    strategy=EventStrategy(),
    short=('ev',),
    columns=_COLUMNS,
    name_first=False,
    selectable=_SELECTABLE,
)
