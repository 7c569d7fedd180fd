"""Follows the objects of a cluster through its writes, and turns those into a record's events."""

from collections import Counter
from dataclasses import replace
from typing import Literal

from kapi.history.fields import summarise_change
from kapi.registry.metadata import GENERATED_BASE_CHARS_MAX, SUFFIX_LENGTH
from kcore.meta.objects import (
    Obj,
    annotations_of,
    deleting,
    finalizers_of,
    is_pod_finished,
    is_pod_ready,
    labels_of,
    status_of,
    uid_of,
)
from kubeling.finder.judging.fields import Fields, changed_paths, flatten, without_times
from kubeling.finder.judging.records import Actor, Event, Item, Key, State
from kubeling.finder.model import short
from kubeling.testing import Write
from kubeling.testing.journal import NOISY_RESOURCES

FOLLOWED = frozenset({'pods', 'persistentvolumeclaims', 'jobs.batch'})
"""The resources that count even if a built-in controller created the object."""
RESTLESS_CHANGES = 8
"""Further changes of one field within a step no longer delay the step's end."""
_MASKED = '(masked)'
"""The path under which the changes of masked fields are counted."""
_LEADER = 'control-plane.alpha.kubernetes.io/leader'


def is_election(write: Write) -> bool:
    """Whether a write takes or renews leadership. Old clients keep that in an annotation."""
    if write.resource in {'configmaps', 'endpoints'}:
        return _LEADER in annotations_of(write.after or {})
    return write.resource == 'leases.coordination.k8s.io'


class Tracker:
    """The present state of the objects."""

    def __init__(self, state: State) -> None:
        self.state = dict(state)
        self.changes: Counter[tuple[str, str]] = Counter()
        """How often the operator has changed each field of each uid."""
        self._requests: set[int] = set()

    def follow(self, write: Write, actor: Actor) -> Event | None:
        """Apply a write to the state. Returns its event, unless it is of no interest."""
        if write.resource in NOISY_RESOURCES or is_election(write):
            return None
        before = write.before
        after = write.after
        obj = after or before or {}
        uid = uid_of(obj)
        if not uid:  # a record of the API server, such as the claim of a Service's address
            return None
        if actor == 'cluster' and uid not in self.state and write.resource not in FOLLOWED:
            return None
        item = self.state.get(uid) or Item(_key(write, obj), 'cluster' if before else actor, {})
        old, new = (_visible(version, actor) if after else {} for version in (before, after))
        paths = changed_paths(old, new)
        if after is None:
            self.state.pop(uid, None)
        else:
            self.state[uid] = _updated(item, after, {} if actor == 'cluster' else {p: new.get(p) for p in paths})
        change = _change(before, after)
        is_edit = change == 'update' and after is not None
        if is_edit and not paths and actor != 'operator':
            return None
        edited = tuple(paths) if is_edit else ()
        counted = edited
        if before and after and not paths and without_times(before) != without_times(after):
            counted = (_MASKED,)  # a new observedGeneration or address is real work, which must get its faults
        self.changes.update((uid, path) for path in counted)
        verb = 'remove' if change == 'update' and after is None else change
        return Event(
            write.time.timestamp(),
            actor,
            f'{verb} {short(write.resource)}/{write.name}',
            summarise_change([{'path': path, 'old': old.get(path), 'new': new.get(path)} for path in edited])
            or _author(write, actor),
            item.key,
            change,
            uid,
            self._request(write) if actor == 'operator' else None,
            edited,
            write.resource_version,
            is_routine=is_edit and all(self.changes[uid, path] > RESTLESS_CHANGES for path in counted),
            is_collection=_controller(write, actor) == 'gc',
        )

    def _request(self, write: Write) -> tuple[str, str] | None:
        call = write.call
        if call is None or id(call) in self._requests:
            return None
        self._requests.add(id(call))
        return call.verb, call.resource


def _controller(write: Write, actor: Actor) -> str:
    """Which built-in controller made a write, if one did."""
    return write.cause.controller if actor == 'cluster' else ''


def _author(write: Write, actor: Actor) -> str:
    """The words that name a write's built-in controller in a report; empty if it has none."""
    controller = _controller(write, actor)
    if controller == 'gc':
        return 'by the garbage collector'
    return f'by the {controller} controller' if controller else ''


def _key(write: Write, obj: Obj) -> Key:
    name = write.name
    prefix = obj['metadata'].get('generateName')
    if prefix and name[:-SUFFIX_LENGTH] == prefix[:GENERATED_BASE_CHARS_MAX]:
        name = f'{name[:-SUFFIX_LENGTH]}*'
    template = labels_of(obj).get('pod-template-hash')
    if template and prefix:
        name = f'{prefix.replace(template, "*")}*'
    return Key(write.resource, write.namespace, name)


def _visible(obj: Obj | None, actor: Actor) -> Fields:
    """The fields that an event shows. Of the cluster's own updates, only the progress of pods is of interest."""
    if actor != 'cluster':
        return flatten(obj)
    if obj is None or obj.get('kind') != 'Pod':
        return {}
    return {'status.phase': status_of(obj).get('phase', ''), 'ready': str(is_pod_ready(obj)).lower()}


def _change(before: Obj | None, after: Obj | None) -> Literal['create', 'update', 'delete']:
    if before is None:
        return 'create'
    return 'delete' if not deleting(before) and (after is None or deleting(after)) else 'update'


def _updated(item: Item, obj: Obj, written: dict[str, str | None]) -> Item:
    fields = item.fields
    if written:
        fields = {path: value for path, value in {**fields, **written}.items() if value is not None}
    return replace(
        item,
        fields=fields,
        owners=tuple(owner['uid'] for owner in obj['metadata'].get('ownerReferences') or ()),
        held_by=tuple(finalizers_of(obj)) if deleting(obj) else (),
        observed=_observed(obj),
        is_unready=item.key.resource == 'pods' and not (is_pod_ready(obj) or is_pod_finished(obj)),
    )


def _observed(obj: Obj) -> Literal['current', 'behind', '']:
    """Compare the generation with that in the status, or else with the newest in its conditions."""
    status = obj.get('status')
    if not isinstance(status, dict) or deleting(obj) or obj.get('kind') == 'Pod':
        return ''
    conditions = status.get('conditions')
    parts = conditions if isinstance(conditions, list) and 'observedGeneration' not in status else [status]
    stated = [str(part.get('observedGeneration')) for part in parts if isinstance(part, dict)]
    newest = max((int(text) for text in stated if text.isdecimal()), default=0)
    if not newest:
        return ''
    return 'behind' if newest < obj['metadata'].get('generation', 0) else 'current'
