"""What the server itself writes into `metadata`, and what a client may not change there. Pure.

Source: apiserver pkg/registry/rest/{meta,create,update}.go; apimachinery pkg/api/validation/objectmeta.go.
"""

import random
from collections.abc import Iterator, Sequence
from datetime import datetime

import orjson

from kapi.errors import MODIFIED_MESSAGE, BadRequest, Conflict, InvalidObject, PlainError
from kapi.registry.broken import errors_from_complaints, forbidden, invalid, required, too_long
from kapi.registry.kind import Kind
from kapi.registry.options import FIELD_MANAGER_CHARS_MAX
from kapi.registry.strategy import Invalid
from kapi.registry.wording import worded
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.managers import are_entries
from kcore.meta.objects import Obj, key_of, uid_of
from kcore.meta.times import format_time

STANDARD_FINALIZERS = frozenset({'kubernetes', 'orphan', 'foregroundDeletion'})
_ANY_FINALIZER = frozenset(
    {
        'admissionregistration.k8s.io',
        'apiextensions.k8s.io',
        'apiregistration.k8s.io',
        'coordination.k8s.io',
        'node.k8s.io',
        'policy',
        'events',
    }
)
"""The groups and core resources whose finalizers need no domain, like those of custom resources."""
SUFFIX_LETTERS = 'bcdfghjklmnpqrstvwxz2456789'
SUFFIX_LENGTH = 5
_ENTRY_CHARS_MAX = (('manager', FIELD_MANAGER_CHARS_MAX), ('subresource', 256))
GENERATED_BASE_CHARS_MAX = 63 - SUFFIX_LENGTH
"""The length to which `generateName` is cut, so that the generated name is still a DNS label."""
AFTER_ADMISSION = ' after mutating admission happens'
"""A part of the warning about repeated owners, which upstream adds for those of a webhook or of a patch."""


def generated_name(base: str, rng: random.Random) -> str:
    return base[:GENERATED_BASE_CHARS_MAX] + ''.join(rng.choices(SUFFIX_LETTERS, k=SUFFIX_LENGTH))


def set_namespace(kind: Kind, obj: Obj, namespace: str) -> Obj:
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


def check_name(obj: Obj, name: str) -> None:
    """Raises BadRequest unless the object has the name of the URL."""
    given = obj['metadata'].get('name')
    if not given:
        raise BadRequest(f'the name of the object ({name} based on URL) was undeterminable: name must be provided')
    if given != name:
        raise BadRequest(f'the name of the object ({given}) does not match the name on the URL ({name})')


def check_no_version(metadata: Obj) -> None:
    """Raises PlainError if a new object has a resourceVersion. Upstream's storage checks that, after admission."""
    version = metadata.get('resourceVersion') or ''
    if version.isdecimal() and version.strip('0'):
        raise PlainError('resourceVersion should not be set on objects to be created')


def drop_system_fields(metadata: Obj) -> None:
    """Remove the system fields from the body of a create."""
    for field in ('uid', 'creationTimestamp', 'deletionTimestamp', 'deletionGracePeriodSeconds', 'selfLink'):
        metadata.pop(field, None)


def drop_repeated_owners(obj: Obj, warnings: list[str], when: str = '') -> None:
    """Remove duplicate owner references, with a warning.

    Source: apiserver pkg/endpoints/handlers/rest.go, dedupOwnerReferences.
    """
    owners = obj['metadata'].get('ownerReferences')
    if not owners or len(owners) == 1:
        return
    distinct: dict[str, Obj] = {}
    repeated = [
        o.get('uid') or ''
        for o in owners
        if distinct.setdefault(orjson.dumps(o, option=orjson.OPT_SORT_KEYS).decode(), o) is not o
    ]
    if repeated:
        obj['metadata']['ownerReferences'] = list(distinct.values())
        warnings.append(
            f'.metadata.ownerReferences contains duplicate entries{when}; API server dedups owner references in 1.20+, '
            'and may reject such requests as early as 1.24; please fix your requests; '
            f'duplicate UID(s) observed: {", ".join(repeated)}'
        )


def repair_admitted(obj: Obj, entries: list[Obj] | None, warnings: list[str]) -> None:
    """Undo the changes that a mutating webhook may not make. `entries` are the managed fields before admission."""
    drop_repeated_owners(obj, warnings, AFTER_ADMISSION)
    found = obj['metadata'].get('managedFields')
    if found and found != entries and not are_entries(found):
        if entries is None:
            del obj['metadata']['managedFields']
        else:
            obj['metadata']['managedFields'] = entries
        why = next(_entry_error(entry) for entry in found if not are_entries([entry]))
        warnings.append(
            '.metadata.managedFields was in an invalid state after admission; '
            f'this could be caused by an outdated mutating admission controller; please fix your requests: {why}'
        )


def _entry_error(entry: Obj) -> str:
    if entry.get('operation') not in {'Apply', 'Update'}:
        return 'operation must be `Apply` or `Update`'
    return 'the fields must be valid FieldsV1' if entry.get('apiVersion') else 'apiVersion must not be empty'


def wrong_kind(kind: Kind, obj: Obj) -> list[Invalid]:
    """The error for a custom resource whose `kind` a patch has changed."""
    wanted = kind.resource.kind
    return [] if obj['kind'] == wanted else [invalid('kind', obj['kind'], f'must be {wanted}')]


def stamp_new(obj: Obj, uid: str, now: datetime) -> None:
    """Set the system fields of an object that is about to be created."""
    metadata = obj['metadata']
    metadata['uid'] = uid
    metadata['creationTimestamp'] = format_time(now)


def check_version(kind: Kind, new: Obj, old: Obj) -> None:
    """The resourceVersion of an update's body must be the stored one. Raises Conflict, InvalidObject."""
    given = new['metadata'].get('resourceVersion')
    stored = old['metadata']
    r = kind.resource
    if given and given != '0':
        if given != stored['resourceVersion']:
            raise Conflict.of(r, stored['name'], MODIFIED_MESSAGE)
    elif not kind.strategy.unconditional_update:
        missing = Invalid('metadata.resourceVersion', 'Invalid value: 0x0: must be specified for an update')
        raise InvalidObject(r.plural, r.group, stored['name'], [worded(missing, kind.strategy.gates)])


def check_uid(resource: Resource, wanted: Obj, stored: Obj | None) -> None:
    """The uid in the body of a PUT or a Binding is a precondition. Raises Conflict."""
    metadata = wanted['metadata']
    uid = uid_of(stored) if stored else ''
    if metadata.get('uid') and metadata['uid'] != uid:
        key = f'/{resource.plural}/{key_of(stored or wanted)}'
        why = (
            f'StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: '
            f'Precondition failed: UID in precondition: {metadata["uid"]}, UID in object meta: {uid}'
        )
        raise Conflict.of(resource, metadata['name'], why)


_IMMUTABLE = ('name', 'uid', 'deletionTimestamp', 'deletionGracePeriodSeconds')


def carry_over(new: Obj, old: Obj) -> None:
    """Copy the server-owned metadata from the stored object. `validate_change` refuses what still differs."""
    given = new['metadata']
    stored = old['metadata']
    for field in ('creationTimestamp', 'deletionTimestamp', 'generation', 'resourceVersion'):
        if field in stored:
            given[field] = stored[field]
    if 'generation' not in stored:
        given.pop('generation', None)
    for field in ('uid', 'deletionGracePeriodSeconds'):
        if field in stored and given.get(field) in {None, ''}:
            given[field] = stored[field]


def validate_new(kind: Kind, obj: Obj) -> Iterator[Invalid]:
    metadata = obj['metadata']
    if not metadata.get('name'):
        yield Invalid('metadata.name', 'Required value: name or generateName is required', 'FieldValueRequired')
    generation = metadata.get('generation') or 0
    if generation < 0:
        yield invalid('metadata.generation', generation, 'must be greater than or equal to 0')
    yield from validate_common(metadata, {}, indexed=kind.strategy.gates.is_enabled(ungated.MORE_DECLARATIVE_ERRORS))
    finalizers = metadata.get('finalizers')
    if finalizers:
        yield from _finalizers(kind, finalizers)


def unsafe_names(metadata: Obj) -> list[Invalid]:
    """Errors for names that cannot be a segment of a URL path. Most kinds have stricter rules, which come first."""
    name = metadata.get('name') or ''
    prefix = metadata.get('generateName')
    found = errors_from_complaints('metadata.name', name, names.path_segment(name))
    return (
        errors_from_complaints('metadata.generateName', prefix, names.path_segment(f'{prefix}a')) + found
        if prefix
        else found
    )


def validate_change(kind: Kind, new: Obj, old: Obj) -> Iterator[Invalid]:
    given = new['metadata']
    stored = old['metadata']
    yield from validate_common(given, stored, indexed=kind.strategy.gates.is_enabled(ungated.MORE_DECLARATIVE_ERRORS))
    if given.get('generateName') != stored.get('generateName'):
        yield from unsafe_names(given)
    for field in _IMMUTABLE:
        if given.get(field) != stored.get(field):
            yield invalid(f'metadata.{field}', given.get(field), 'field is immutable')
    if given.get('finalizers') == stored.get('finalizers'):
        return
    known = set(stored.get('finalizers') or ())
    added = [f for f in given.get('finalizers') or () if f not in known]
    if stored.get('deletionTimestamp') and added:
        listed = ', '.join(f'"{f}"' for f in sorted(added))
        why = (
            f'no new finalizers can be added if the object is being deleted, found new finalizers []string{{{listed}}}'
        )
        yield forbidden('metadata.finalizers', why)
    yield from _finalizers(kind, added)


def validate_embedded(metadata: Obj, gates: Gates) -> Iterator[Invalid]:
    """Validate the metadata of an object embedded in a custom resource, which needs no name."""
    for key, check in (
        ('generateName', names.path_segment),
        ('name', names.path_segment),
        ('namespace', names.dns_label),
    ):
        if metadata.get(key):
            yield from errors_from_complaints(f'metadata.{key}', metadata[key], check(metadata[key]))
    if (metadata.get('generation') or 0) < 0:
        yield invalid('metadata.generation', metadata['generation'], 'must be greater than or equal to 0')
    yield from validate_common(metadata, {}, indexed=gates.is_enabled(ungated.MORE_DECLARATIVE_ERRORS))
    for finalizer in metadata.get('finalizers') or ():
        yield from errors_from_complaints('metadata.finalizers', finalizer, names.label_key(finalizer))


def validate_common(given: Obj, stored: Obj, *, indexed: bool = False) -> Iterator[Invalid]:
    """Validate the metadata fields that all objects have.

    A field that equals the stored one has passed before, and is skipped.
    `indexed`: an error names its owner reference by index.
    """
    labels = given.get('labels')
    if labels and labels != stored.get('labels'):
        for offender, why in names.labels(labels):
            yield invalid('metadata.labels', offender, why)
    annotations = given.get('annotations')
    if annotations and annotations != stored.get('annotations'):
        yield from _annotations(annotations)
    owners = given.get('ownerReferences')
    if owners and owners != stored.get('ownerReferences'):
        yield from _owners(owners, indexed=indexed)
    for i, entry in enumerate(given.get('managedFields') or ()):
        for key, limit in _ENTRY_CHARS_MAX:
            if len(entry.get(key, '')) > limit:
                yield too_long(f'metadata.managedFields[{i}].{key}', limit)


def _annotations(annotations: Obj) -> Iterator[Invalid]:
    total = 0
    for key, value in annotations.items():
        for why in names.label_key(key.lower()):
            yield invalid('metadata.annotations', key, why)
        total += len(key.encode()) + len((value or '').encode())
    if total > names.ANNOTATIONS_MAX_BYTES:
        yield too_long('metadata.annotations', names.ANNOTATIONS_MAX_BYTES)


def _owners(owners: Sequence[Obj], *, indexed: bool) -> Iterator[Invalid]:
    at = 'metadata.ownerReferences'
    controllers = []
    for index, owner in enumerate(owners):
        place = f'{at}[{index}]' if indexed else at
        api_version = owner.get('apiVersion') or ''
        kind = owner.get('kind') or ''
        parts = {
            'version': api_version.rpartition('/')[2] if api_version.count('/') < 2 else '',
            'kind': kind,
            'name': owner.get('name'),
            'uid': owner.get('uid'),
        }
        for part in (p for p, text in parts.items() if not text):
            field = 'apiVersion' if part == 'version' else part
            if indexed and not owner.get(field):
                yield required(f'{place}.{field}', 'must not be empty')
            else:
                why = 'must be <group>/<version> or <version>' if indexed else f'{part} must not be empty'
                yield invalid(f'{place}.{field}', owner.get(field) or '', why)
        if (api_version, kind) == ('v1', 'Event'):
            yield invalid(place, owner, '/v1, Kind=Event is disallowed from being an owner')
        if owner.get('controller'):
            controllers.append(f'{kind}/{owner.get("name")}')
    for other in controllers[1:]:
        why = (
            'Only one reference can have Controller set to true. '
            f'Found "true" in references for {controllers[0]} and {other}'
        )
        yield invalid(at, owners, why)


def _finalizers(kind: Kind, added: Sequence[str]) -> Iterator[Invalid]:
    at = 'metadata.finalizers'
    for i, finalizer in enumerate(added):
        for why in names.label_key(finalizer):
            yield invalid(at, finalizer, why)
        plain = '/' not in finalizer and finalizer not in STANDARD_FINALIZERS
        if plain and not kind.edition and (kind.resource.group or kind.resource.plural) not in _ANY_FINALIZER:
            why = 'name is neither a standard finalizer name nor is it fully qualified'
            yield invalid(f'{at}[{i}]', finalizer, why)
    if STANDARD_FINALIZERS - {'kubernetes'} <= set(added):
        yield invalid(at, added, 'finalizer orphan and foregroundDeletion cannot be both set')


def bump_generation(new: Obj, old: Obj, counted: Sequence[str] = ()) -> None:
    """Raise the generation if anything but metadata and status changed, or one of the metadata's `counted` fields."""
    changed = any(
        new.get(k) != old.get(k)
        for k in new.keys() | old.keys()
        if k not in {'metadata', 'status', 'apiVersion', 'kind'}
    )
    if changed or any(new['metadata'].get(key) != old['metadata'].get(key) for key in counted):
        new['metadata']['generation'] = int(old['metadata'].get('generation') or 0) + 1
