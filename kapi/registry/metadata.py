"""What the server itself writes into `metadata`, and what a client may not change there. Pure.

Source: apiserver pkg/registry/rest/{meta,create,update}.go; apimachinery pkg/api/validation/objectmeta.go.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from datetime import datetime

from kapi.errors import MODIFIED, BadRequest, Conflict
from kapi.registry.broken import complaints, forbidden, invalid, too_long
from kapi.registry.kind import Kind
from kapi.registry.strategy import Invalid
from kcore.meta import names
from kcore.meta.objects import Obj
from kcore.meta.times import format_time

STANDARD_FINALIZERS = frozenset({'kubernetes', 'orphan', 'foregroundDeletion'})
EXTENDING_GROUPS = frozenset({'admissionregistration.k8s.io', 'apiextensions.k8s.io'})
SUFFIX_LETTERS = 'bcdfghjklmnpqrstvwxz2456789'
SUFFIX_LENGTH = 5
GENERATED_BASE_CHARS_MAX = 63 - SUFFIX_LENGTH
"""`generateName` is cut so that the result still is a label."""


def generated_name(base: str, rng: random.Random) -> str:
    return base[:GENERATED_BASE_CHARS_MAX] + ''.join(rng.choices(SUFFIX_LETTERS, k=SUFFIX_LENGTH))


def place(kind: Kind, obj: Obj, namespace: str) -> Obj:
    """Put the object into the namespace of the URL; returns its metadata. Raises BadRequest on a contradiction."""
    metadata: Obj = obj['metadata']
    if not kind.resource.namespaced:
        metadata.pop('namespace', None)
        return metadata
    given = metadata.get('namespace') or namespace
    if given != namespace:
        raise BadRequest('the namespace of the provided object does not match the namespace sent on the request')
    metadata['namespace'] = namespace
    return metadata


def stamp_new(obj: Obj, uid: str, now: datetime) -> None:
    """System fields of an object about to be created."""
    metadata = obj['metadata']
    for field in ('deletionTimestamp', 'deletionGracePeriodSeconds', 'selfLink', 'resourceVersion', 'generation'):
        metadata.pop(field, None)
    metadata['uid'] = uid
    metadata['creationTimestamp'] = format_time(now)


def check_precondition(kind: Kind, name: str, new: Obj, old: Obj) -> None:
    """resourceVersion and uid of an update's body, when given, must be the stored ones. Raises Conflict."""
    given, stored = new['metadata'], old['metadata']
    rv = given.get('resourceVersion')
    if rv and rv != '0' and rv != stored['resourceVersion']:
        raise Conflict.of(kind.resource, name, MODIFIED)
    uid = given.get('uid')
    if uid and uid != stored['uid']:
        why = f'Precondition failed: UID in precondition: {uid}, UID in object meta: {stored["uid"]}'
        raise Conflict.of(kind.resource, name, why)


SERVER_FIELDS = (
    'uid',
    'creationTimestamp',
    'deletionTimestamp',
    'deletionGracePeriodSeconds',
    'generation',
    'namespace',
)


def carry_over(new: Obj, old: Obj) -> None:
    """Server-owned metadata is the stored object's, whatever the client sent."""
    given, stored = new['metadata'], old['metadata']
    for field in SERVER_FIELDS:
        if field in stored:
            given[field] = stored[field]
        else:
            given.pop(field, None)
    given['resourceVersion'] = stored['resourceVersion']
    given.pop('selfLink', None)
    if not given.get('generateName') and stored.get('generateName'):
        given['generateName'] = stored['generateName']


def validate_new(kind: Kind, obj: Obj) -> Iterator[Invalid]:
    metadata = obj['metadata']
    name = metadata.get('name')
    if not name:
        yield Invalid('metadata.name', 'Required value: name or generateName is required', 'FieldValueRequired')
    elif unsafe := names.path_segment(name):
        yield from complaints('metadata.name', name, unsafe)
    yield from _validate_common(metadata, {})
    if finalizers := metadata.get('finalizers'):
        yield from _finalizers(kind, finalizers)


def validate_change(kind: Kind, new: Obj, old: Obj) -> Iterator[Invalid]:
    given, stored = new['metadata'], old['metadata']
    yield from _validate_common(given, stored)
    if given.get('finalizers') == stored.get('finalizers'):
        return
    added = [f for f in given.get('finalizers') or () if f not in (stored.get('finalizers') or ())]
    if stored.get('deletionTimestamp') and added:
        listed = ', '.join(f'"{f}"' for f in sorted(added))
        why = (
            f'no new finalizers can be added if the object is being deleted, found new finalizers []string{{{listed}}}'
        )
        yield forbidden('metadata.finalizers', why)
    yield from _finalizers(kind, added)


def _validate_common(given: Obj, stored: Obj) -> Iterator[Invalid]:
    """What equals the stored value has passed before."""
    if (labels := given.get('labels')) and labels != stored.get('labels'):
        for offender, why in names.labels(labels):
            yield invalid('metadata.labels', offender, why)
    if (annotations := given.get('annotations')) and annotations != stored.get('annotations'):
        yield from _annotations(annotations)
    if (owners := given.get('ownerReferences')) and owners != stored.get('ownerReferences'):
        yield from _owners(owners)


def _annotations(annotations: Obj) -> Iterator[Invalid]:
    total = 0
    for key, value in annotations.items():
        for why in names.label_key(key.lower()):
            yield invalid('metadata.annotations', key, why)
        total += len(key.encode()) + len((value or '').encode())
    if total > names.ANNOTATIONS_MAX_BYTES:
        yield too_long('metadata.annotations', names.ANNOTATIONS_MAX_BYTES)


def _owners(owners: Sequence[Obj]) -> Iterator[Invalid]:
    at = 'metadata.ownerReferences'
    controllers = []
    for owner in owners:
        api_version, kind = owner.get('apiVersion') or '', owner.get('kind') or ''
        parts = {
            'version': api_version.rpartition('/')[2],
            'kind': kind,
            'name': owner.get('name'),
            'uid': owner.get('uid'),
        }
        for part in (p for p, text in parts.items() if not text):
            field = 'apiVersion' if part == 'version' else part
            yield invalid(f'{at}.{field}', owner.get(field) or '', f'{part} must not be empty')
        if (api_version, kind) == ('v1', 'Event'):
            yield invalid(at, owner, '/v1, Kind=Event is disallowed from being an owner')
        if owner.get('controller'):
            controllers.append(f'{kind}/{owner.get("name")}')
    for other in controllers[1:]:
        why = (
            'Only one reference can have Controller set to true. '
            f'Found "true" in references for {controllers[0]} and {other}'
        )
        yield invalid(at, owners, why)


def _finalizers(kind: Kind, added: Sequence[str]) -> Iterator[Invalid]:
    """Of custom resources, and of those that extend the API, any name is taken that could be a label's key."""
    at = 'metadata.finalizers'
    for i, finalizer in enumerate(added):
        for why in names.label_key(finalizer):
            yield invalid(at, finalizer, why)
        plain = '/' not in finalizer and finalizer not in STANDARD_FINALIZERS
        if plain and not kind.edition and kind.resource.group not in EXTENDING_GROUPS:
            why = 'name is neither a standard finalizer name nor is it fully qualified'
            yield invalid(f'{at}[{i}]', finalizer, why)
    if STANDARD_FINALIZERS - {'kubernetes'} <= set(added):
        yield invalid(at, added, 'finalizer orphan and foregroundDeletion cannot be both set')


def bump_generation(new: Obj, old: Obj, counted: Sequence[str] = ()) -> None:
    """One more when anything but metadata and status changed, or one of the `counted` fields of the metadata."""
    changed = any(
        new.get(k) != old.get(k)
        for k in new.keys() | old.keys()
        if k not in {'metadata', 'status', 'apiVersion', 'kind'}
    )
    if changed or any(new['metadata'].get(key) != old['metadata'].get(key) for key in counted):
        new['metadata']['generation'] = int(old['metadata'].get('generation') or 0) + 1
