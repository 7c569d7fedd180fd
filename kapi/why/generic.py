"""Findings that apply to every kind: a deletion that waits, writers that undo each other, conditions and events."""

from collections import defaultdict
from collections.abc import Callable
from itertools import islice, pairwise, takewhile

from kapi.history.changes import Ref, note_of
from kapi.history.fields import is_status
from kapi.history.reader import Reader
from kapi.history.records import SECOND, UNRECORDED
from kapi.why.findings import Finding, Findings, ago, events_of, listed
from kcore.contracts.machines import HOLD_PREFIX
from kcore.meta.gvk import NAMESPACES, PODS
from kcore.meta.objects import Obj, finalizers_of, get_path, meta, uid_of

FIGHT_WINDOW = 3600 * SECOND
"""How far back the history is searched for writers that undo each other."""
FIGHT_CHANGES_MAX = 200
"""The most changes that are searched for writers that undo each other."""
FIGHT_REVERTS = 3
"""A field is reported after this many reversals, each by another author than the change before it."""
SHOWN_MAX = 5
_GOOD_CONDITIONS = ('Ready', 'Available', 'Accepted', 'Programmed', 'Established', 'Synced', 'Succeeded')
_BAD_CONDITIONS = ('Failed', 'Degraded', 'Stalled', 'Denied')
_FINALIZERS = {
    'kubernetes.io/pvc-protection': 'Delete the pods that use the claim.',
    'kubernetes.io/pv-protection': 'Delete the claim that is bound to the volume.',
    'kubernetes.io/vac-protection': 'Delete the claims and volumes that name the class, or give them another.',
    'networking.k8s.io/service-cidr-finalizer': 'Delete the Services that have an address of the range.',
    'foregroundDeletion': 'Its dependents are deleted first. Run `kctl why` on those that remain.',
}


async def deletion(reader: Reader, ref: Ref, obj: Obj) -> Findings:
    """The findings for an object with a deletionTimestamp."""
    finalizers = finalizers_of(obj)
    for index, name in enumerate(finalizers[:SHOWN_MAX]):
        yield await _finalizer(reader, ref, obj, name, index)
    if ref.resource == NAMESPACES:
        left = await _contents(reader, ref.name, '')
        for inner, content in [item for item in left if meta(item[1]).get('finalizers')][:SHOWN_MAX]:
            async for finding in deletion(reader, inner, content):
                yield finding
        details = [c.get('message') for c in get_path(obj, 'status.conditions') or () if c.get('status') == 'True']
        yield Finding(ref, 'Terminating', 'The namespace is removed after all its objects.', details, (), 'waiting')
    elif not finalizers:
        message = 'The pod is being deleted. It is removed when its node confirms that the containers have stopped.'
        details = [f'The grace period is {meta(obj).get("deletionGracePeriodSeconds")} seconds.']
        yield Finding(ref, 'Terminating', message, details, severity='waiting')


def held_by_restore(ref: Ref, hold: str) -> Finding:
    """The finding for a restore's finalizer or scheduling gate. Removing that by hand could run the pod twice."""
    machine = hold.removeprefix(HOLD_PREFIX)
    message = f'A restore holds the pod back, because the machine {machine} may still run it.'
    advice = [
        f'Start {machine}, and let it join again if its terminal says so.',
        f'If it is lost or switched off for good, run `kctl machines remove {machine} --force`.',
    ]
    return Finding(ref, 'HeldByRestore', message, (), advice, 'waiting')


async def _finalizer(reader: Reader, ref: Ref, obj: Obj, name: str, index: int) -> Finding:
    if name.startswith(HOLD_PREFIX):
        return held_by_restore(ref, name)
    managers = [
        entry.get('manager', '')
        for entry in meta(obj).get('managedFields') or ()
        if f'v:"{name}"' in (get_path(entry, 'fieldsV1.f:metadata.f:finalizers') or ())
    ]
    blockers: list[Ref] = []
    if name == 'kubernetes.io/pvc-protection':
        users = await reader.objects(PODS, ref.namespace, containing=f'"claimName":"{ref.name}"')
        blockers = [Ref.of(PODS, pod) for pod in users]
    elif name == 'foregroundDeletion':
        blockers = [other for other, _ in await _contents(reader, ref.namespace, uid_of(obj)) if other != ref]
    details = [
        f'The finalizer was added by {listed(managers)}.' if managers else '',
        f'It waits for {listed(blocker.label for blocker in blockers)}.' if blockers else '',
    ]
    patch = f'[{{"op":"remove","path":"/metadata/finalizers/{index}"}}]'
    unknown = [
        'A controller must clean up and then remove the finalizer. Check that it runs, and read its log.',
        f"If it is gone for good, skip its clean-up: `kctl patch {ref.args} --type json -p '{patch}'`.",
    ]
    message = f'The deletion of the {ref.resource.kind} waits for the finalizer "{name}".'
    return Finding(ref, 'Finalizer', message, details, [_FINALIZERS[name]] if name in _FINALIZERS else unknown)


async def _contents(reader: Reader, namespace: str, text: str) -> list[tuple[Ref, Obj]]:
    found: list[tuple[Ref, Obj]] = []
    for prefix, resource in reader.resources.items():
        if prefix not in UNRECORDED and (resource.namespaced or not namespace):
            found += (
                (Ref.of(resource, obj), obj) for obj in await reader.objects(resource, namespace, containing=text)
            )
    return found


async def fights(reader: Reader, ref: Ref) -> Findings:
    earliest = await reader.earliest(ref)

    def writes_by_field() -> dict[str, list[tuple[str, Obj]]]:
        found = defaultdict(list)
        recent = takewhile(lambda c: c.record.at > reader.now - FIGHT_WINDOW, reader.changes(ref, earliest))
        for change in islice(recent, FIGHT_CHANGES_MAX):
            note = note_of(change.record)  # without the command: cordon and uncordon are one writer
            author = f'{note.user} ({change.cause.controller or note.agent.partition("/")[0]})'
            for field in change.fields:
                if not is_status(field) and field.get('old') != field.get('new'):  # masked values are equal
                    found[field['path']].append((author, field))
        return found

    for path, writes in (await reader.history.read(writes_by_field)).items():
        reverters = [a for (a, late), (b, early) in pairwise(writes) if a != b and late.get('new') == early.get('old')]
        if len(reverters) >= FIGHT_REVERTS:
            message = f'Several writers keep undoing each other in {path}: {listed(sorted(set(reverters)))}.'
            advice = [f'Let only one of them set this field. `kctl history {ref.args}` shows their changes.']
            yield Finding(ref, 'FieldFight', message, (), advice)
            return


async def reported(reader: Reader, ref: Ref, obj: Obj) -> Findings:
    """The findings for a kind without rules of its own. A custom resource's status may have any shape."""
    conditions = get_path(obj, 'status.conditions')
    for c in (c for c in conditions if isinstance(c, dict)) if isinstance(conditions, list) else ():
        kind = c.get('type')
        holds = c.get('status') == 'True'
        if kind in (_BAD_CONDITIONS if holds else _GOOD_CONDITIONS):
            message = f'Its controller reports {kind}={c.get("status")}.'
            yield Finding(ref, str(c.get('reason') or kind), message, [str(c.get('message') or '')])
    observed = get_path(obj, 'status.observedGeneration')
    if isinstance(observed, int) and observed < meta(obj).get('generation', 0):
        advice = ['If this lasts, check that the controller runs.']
        yield Finding(ref, 'NotObserved', 'The controller has not seen the last change yet.', (), advice, 'waiting')
    async for finding in warnings(reader, ref, obj):
        yield finding


async def warnings(reader: Reader, ref: Ref, obj: Obj, wanted: Callable[[str], bool] = bool) -> Findings:
    """The newest warning events with a wanted reason. They may be over, so they do not count as problems."""
    found = [e for e in await events_of(reader, obj) if e.get('type') == 'Warning']
    for event in [e for e in found if wanted(e.get('reason') or 'Warning')][:SHOWN_MAX]:
        reason = event.get('reason') or 'Warning'
        when = ago(reader, event.get('lastTimestamp') or event.get('eventTime'))
        yield Finding(
            ref, reason, f'The warning {reason} was reported {when}.', [event.get('message')], severity='info'
        )
