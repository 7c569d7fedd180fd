"""Follows a change back to its root: which reconcile wrote it, which change started that reconcile, and so on.

Our controllers state their cause in a header. For other controllers, the cause is inferred: it is the last change of
the object's owner before the write.
"""

from collections.abc import Callable, Iterator

from kapi.history.changes import Change, Ref
from kapi.history.milestones import eviction_of
from kapi.history.reader import PAST, Reader
from kapi.storage.cache import REGISTRY
from kcore.counts import counted
from kcore.meta.gvk import NODES, PODS
from kcore.meta.objects import Obj, condition_is, controller_of, deleting, get_path, meta

STEPS_MAX = 12
"""A longer chain of causes is cut off."""
Wanted = Callable[[Change], object]


def _changes(path: str) -> Wanted:
    return lambda change: get_path(change.old, path) != get_path(change.new, path)


def _is_intent(change: Change) -> bool:
    """Whether a change expresses an intent (a creation, a deletion or a new spec) rather than a report."""
    if not change.old or change.requests_deletion:
        return True
    return bool(_changes('metadata.generation')(change)) if 'generation' in meta(change.new) else not change.status_only


def _questions(ref: Ref, obj: Obj, *, gone: bool) -> Iterator[tuple[str, str | Wanted]]:
    """The questions to answer about an object, each with the field whose last change answers it, or a test for it."""
    if gone or deleting(obj):
        yield 'Who deleted it?', lambda change: change.requests_deletion or not change.old
        return
    for field, verb in (('paused', 'paused'), ('suspend', 'suspended'), ('unschedulable', 'cordoned')):
        if get_path(obj, f'spec.{field}') is True:
            yield f'Who {verb} it?', f'spec.{field}'
    replicas = get_path(obj, 'spec.replicas')
    if isinstance(replicas, int):
        yield f'Why {counted(replicas, "replica")}?', 'spec.replicas'
    if get_path(obj, 'spec.template'):
        yield 'Why this pod template?', 'spec.template'
    elif ref.resource == PODS:
        if eviction_of(obj):
            yield 'Who evicted it?', lambda change: not eviction_of(change.old)
        yield 'Who changed its containers?', _changes('spec.containers')
    elif ref.resource != NODES:
        yield 'Who changed it last?', _is_intent
    elif not condition_is(obj, 'Ready'):
        yield 'Who marked it as not ready?', lambda change: condition_is(change.old, 'Ready')


async def chains(reader: Reader, ref: Ref, obj: Obj, *, gone: bool) -> list[Obj]:
    """The chains of causes for an object. Questions that its creation answers share one chain, which comes last."""
    found: list[Obj] = []
    origin = await reader.last_change(ref, _changes('metadata.uid'))
    created = origin if origin is not None and origin.record.type == 'created' else None
    unchanged = ['Why was it created?']
    for question, test in _questions(ref, obj, gone=gone):
        change = await reader.last_change(ref, _changes(test) if isinstance(test, str) else test)
        if change is not None and (origin is None or change.record.rv > origin.record.rv):
            found.append({'question': question, 'steps': await _steps(reader, change)})
        elif isinstance(test, str) and created is not None:
            unchanged.append(question)
        elif isinstance(test, str):
            steps = _managers(ref, obj, test)
            if steps:
                found.append({'question': question, 'steps': steps})
    if created is not None:
        found.append({'question': ' '.join(unchanged), 'steps': await _steps(reader, created)})
    return found


def _managers(ref: Ref, obj: Obj, path: str) -> list[Obj]:
    """The program that last set a field, from managedFields, for a change that the history lacks."""
    owned = '.f:'.join(['fieldsV1', *path.split('.')])
    entries = [entry for entry in meta(obj).get('managedFields') or () if get_path(entry, owned) is not None]
    return [
        {
            'time': entry.get('time') or meta(obj)['creationTimestamp'],
            'type': 'observed',
            'object': ref.json(),
            'resourceVersion': meta(obj)['resourceVersion'],
            'fields': [],
            'statusOnly': False,
            'author': {'text': f'unknown user ({entry.get("manager")})', 'manager': entry.get('manager')},
            'summary': f'{path} was set outside the history; program and time are from managedFields',
        }
        for entry in sorted(entries, key=lambda entry: entry.get('time') or '')[-1:]
    ]


async def deletion_chain(reader: Reader, ref: Ref) -> list[Obj]:
    """The chain of causes for the deletion of an object that another one needs."""
    change = await reader.last_change(ref, lambda c: c.requests_deletion)
    return [{'question': f'Who deleted {ref.label}?', 'steps': await _steps(reader, change)}] if change else []


async def _steps(reader: Reader, change: Change) -> list[Obj]:
    steps = [await _step(reader, change)]
    while len(steps) < STEPS_MAX:
        stated = bool(change.cause.object)
        causes = await (_stated if stated else _inferred)(reader, change)
        if not causes:
            break
        steps += [await _step(reader, cause) | ({} if stated else {'inferred': True}) for cause in causes]
        change = causes[-1]
    return steps


async def _step(reader: Reader, change: Change) -> Obj:
    return change.json(with_values=not change.fields or await reader.may(change.ref, PAST))


async def _before(reader: Reader, ref: Ref | None, effect: Change, wanted: Wanted) -> Change | None:
    """The last wanted change of `ref` before `effect`. Every cause has a lower revision, so a chain has no cycle."""
    if ref is None:
        return None
    return await reader.last_change(ref, lambda c: c.record.rv < effect.record.rv and wanted(c), effect.record.at)


async def _stated(reader: Reader, change: Change) -> list[Change]:
    """The causes that a controller stated for a change.

    That is its trigger, and if the trigger was only a report, such as a pod that became ready, also the controller's
    goal.
    """
    key, _, version = change.cause.trigger.rpartition('@')
    reconciled = reader.ref(REGISTRY + change.cause.object.rpartition('@')[0])
    trigger = await _before(reader, reader.ref(REGISTRY + key), change, lambda c: str(c.record.rv) == version)
    if trigger is not None and trigger.cause.object == change.cause.object:
        trigger = None  # the echo of the controller's own write
    if trigger is not None and (_is_intent(trigger) or reconciled == change.ref):
        return [trigger]
    goal = await _before(reader, reconciled, change, _is_intent) if reconciled != change.ref else None
    return [cause for cause in (trigger, goal) if cause is not None]


async def _inferred(reader: Reader, change: Change) -> list[Change]:
    """The cause of a change, inferred from the object's owner.

    The owner explains a deletion after its own, and the writes of the program that created the object.
    """
    owners = meta(change.new).get('ownerReferences') or [None]
    reference = controller_of(change.new) or owners[0]
    cause = await _before(reader, reader.referred(reference, change.ref.namespace), change, _is_intent)
    if cause is None or reference is None or meta(cause.new).get('uid') != reference.get('uid'):
        return []
    if not change.old or (change.requests_deletion and cause.requests_deletion):
        return [cause]
    origin = await _before(reader, change.ref, change, _changes('metadata.uid'))
    return [cause] if origin is not None and origin.author()['text'] == change.author()['text'] else []
