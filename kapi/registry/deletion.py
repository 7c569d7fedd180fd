"""What a DELETE does to an object: remove it now, or mark it and wait for finalizers and grace. Pure.

Source: apiserver pkg/registry/rest/delete.go (BeforeDelete), registry/generic/registry/store.go
(deletionFinalizersForGarbageCollection, markAsDeleting).
"""

from dataclasses import replace
from datetime import datetime, timedelta

from kapi.errors import Conflict
from kapi.registry.kind import Kind
from kapi.registry.options import DeleteOptions
from kcore.meta.objects import Obj, spec_of, status_of
from kcore.meta.times import format_time, parse_time

ORPHAN = 'orphan'
FOREGROUND = 'foregroundDeletion'


def check_preconditions(kind: Kind, obj: Obj, options: DeleteOptions) -> None:
    """Raises Conflict when the caller meant another object or another version of it."""
    metadata = obj['metadata']
    conditions = (
        ('UID', options.uid, metadata['uid'], 'deleted and then recreated'),
        ('ResourceVersion', options.resource_version, metadata['resourceVersion'], 'modified'),
    )
    for what, wanted, stored, event in conditions:
        if wanted is None or wanted == stored:
            continue
        if _ends_in_two_steps(kind):
            why = f'Precondition failed: {what} in precondition: {wanted}, {what} in object meta: {stored}'
            raise Conflict.of(kind.resource, metadata['name'], why)
        why = (
            f'the {what} in the precondition ({wanted}) does not match the {what} in record ({stored}). '
            f'The object might have been {event}'
        )
        raise Conflict.of(replace(kind.resource, plural=kind.resource.kind), metadata['name'], why)


def mark(kind: Kind, obj: Obj, options: DeleteOptions, now: datetime) -> Obj:
    """The object with the deletion timestamp, grace period and finalizers of this DELETE.

    If it is then `finished`, it can be removed. The result is `obj` itself if an earlier DELETE has done all that.
    """
    metadata = dict(obj['metadata'])
    marked = obj | {'metadata': metadata}
    if not metadata.get('deletionTimestamp') and _ends_in_two_steps(kind):
        metadata['deletionTimestamp'] = format_time(now)
        added = kind.strategy.deletion_finalizers
        if added:
            metadata['finalizers'] = [*dict.fromkeys((*metadata.get('finalizers', ()), *added))]
            kind.strategy.note_deletion(marked, now)
        if _is_namespace(kind):
            marked['status'] = status_of(obj) | {'phase': 'Terminating'}
    elif not metadata.get('deletionTimestamp'):
        waits = kind.strategy.grace_period_s(obj, options.grace_period_s)
        _set_deadline(metadata, now + timedelta(seconds=waits), waits)
        if metadata.get('generation'):
            metadata['generation'] += 1
    else:
        pending = metadata.get('deletionGracePeriodSeconds')
        if pending:
            if options.grace_period_s is None or options.grace_period_s >= pending:
                return obj
            _shorten(metadata, options.grace_period_s, now)
        elif _is_namespace(kind) and spec_of(obj).get('finalizers'):
            return obj
    _set_gc_finalizers(kind, metadata, options)
    return marked


def completed(kind: Kind, obj: Obj, options: DeleteOptions) -> DeleteOptions:
    """The options as admission sees them. Upstream has by then filled in a pod's grace period, or a Namespace's uid."""
    if _ends_in_two_steps(kind):
        return replace(options, uid=obj['metadata']['uid'])
    if kind.strategy.graceful and not obj['metadata'].get('deletionTimestamp'):
        return replace(options, grace_period_s=kind.strategy.grace_period_s(obj, options.grace_period_s))
    return options


def _ends_in_two_steps(kind: Kind) -> bool:
    """Whether the first DELETE starts the removal of the object's content, as for namespaces and CRDs."""
    return _is_namespace(kind) or bool(kind.strategy.deletion_finalizers)


def _shorten(metadata: Obj, wanted_s: int, now: datetime) -> None:
    pending = metadata['deletionGracePeriodSeconds']
    when = parse_time(metadata['deletionTimestamp']) - timedelta(seconds=pending - wanted_s)
    if when < now:  # the shorter time is over, but the node still has to end the containers
        when = now
        wanted_s = min(wanted_s, 1)
    _set_deadline(metadata, when, wanted_s)


def _is_namespace(kind: Kind) -> bool:
    return kind.resource.plural == 'namespaces' and not kind.resource.group


def _set_deadline(metadata: Obj, when: datetime, grace_s: int) -> None:
    metadata['deletionTimestamp'] = format_time(when)
    metadata['deletionGracePeriodSeconds'] = grace_s


def _set_gc_finalizers(kind: Kind, metadata: Obj, options: DeleteOptions) -> None:
    before = list(metadata.get('finalizers') or ())
    policy = 'Background' if kind.strategy.default_propagation == 'Unsupported' else options.propagation
    if not policy:
        if FOREGROUND in before:
            policy = 'Foreground'
        elif ORPHAN in before:
            policy = 'Orphan'
        else:
            policy = kind.strategy.default_propagation
    keep = [f for f in before if f not in {ORPHAN, FOREGROUND}]
    if policy == 'Orphan':
        keep.append(ORPHAN)
    elif policy == 'Foreground':
        keep.append(FOREGROUND)
    if set(keep) == set(before):
        return
    if keep:
        metadata['finalizers'] = keep
    else:
        metadata.pop('finalizers', None)


def finished(kind: Kind, obj: Obj) -> bool:
    """Whether an object that is being deleted has nothing left to wait for.

    A namespace also waits for `spec.finalizers`, which its controller removes once the content is gone.
    """
    metadata = obj['metadata']
    if (
        not metadata.get('deletionTimestamp')
        or metadata.get('finalizers')
        or metadata.get('deletionGracePeriodSeconds')
    ):
        return False
    return not (_is_namespace(kind) and spec_of(obj).get('finalizers'))
