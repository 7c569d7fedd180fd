"""Made-up records of runs, for tests of the finder's judgement."""

from dataclasses import replace

from kcore.meta.objects import Obj
from kubeling.finder import FaultKind
from kubeling.finder.judging.comparison import compare
from kubeling.finder.judging.fields import flatten
from kubeling.finder.judging.names import learn_names
from kubeling.finder.judging.records import Event, Item, Key, Record

EMPTY = Record({}, {})


def run(*writes: str | tuple[str, Obj], after: Record = EMPTY) -> Record:
    """The record of an operator's writes. Each is `RESOURCE/NAME` with its content, or `-RESOURCE/NAME`."""
    state = dict(after.after)
    events = []
    for number, write in enumerate(writes):
        target, content = (write, {}) if isinstance(write, str) else write
        resource, name = target.lstrip('-').split('/')
        key = Key(resource, 'default', name)
        known = next((uid for uid, item in state.items() if item.key == key), '')
        event = Event(number, 'operator', '', key=key, change='update', uid=known)
        if not known:
            event = replace(event, change='create', uid=f'{key}-{len(after.events)}-{number}')
        state[event.uid] = Item(
            key, 'scenario' if resource == 'sites' else 'operator', flatten({'metadata': {}, **content})
        )
        if target.startswith('-'):
            event = replace(event, change='delete')
            del state[known]
        events.append(replace(event, text=f'{event.change} {key}', request=(event.change, resource)))
    return Record(after.after, state, tuple(events))


def run_after_step(*writes: str | tuple[str, Obj], after: Record = EMPTY) -> Record:
    """As `run`, but the scenario makes the first write."""
    record = run(*writes, after=after)
    first, *rest = record.events
    return replace(record, events=(replace(first, actor='scenario', request=None), *rest))


def effects(faulted: Record, *controls: Record, kind: FaultKind = FaultKind.CRASH) -> list[str]:
    return [f'{e.severity}: {e.text}' for e in compare(faulted, controls, learn_names(controls), kind)]


def site(**status: object) -> tuple[str, Obj]:
    return 'sites/web', {'status': status}


def secret(password: str) -> tuple[str, Obj]:
    return 'secrets/db', {'kind': 'Secret', 'data': {'password': password}}
