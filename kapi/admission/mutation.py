"""The object that a mutating webhook or policy gets, and the decoding of the one that its patch makes.

Source: apiserver pkg/admission/plugin/webhook/mutating/dispatcher.go, plugin/policy/mutating/dispatcher.go.
"""

from kapi.admission.chain import Attributes
from kapi.admission.reinvocation import Reinvocation
from kapi.admission.versions import check_version, take_over
from kapi.errors import BadRequest, InternalError, UndecodableObject
from kapi.registry.encoding import weigh
from kapi.registry.normal import SchemaConformer, normalise
from kapi.registry.options import FieldValidation
from kapi.schemas.builtin import builtin_definitions
from kapi.schemas.decode import DecodeError, as_object
from kapi.storage.codec import clone
from kapi.worker import Worker
from kcore import gostruct
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

_RETIRED = frozenset(
    {
        *(f'apps/v1beta1/{kind}' for kind in ('Deployment', 'StatefulSet')),
        *(f'apps/v1beta2/{kind}' for kind in ('DaemonSet', 'Deployment', 'ReplicaSet', 'StatefulSet')),
        'batch/v1beta1/CronJob',
        'policy/v1beta1/Eviction',
    }
)
"""Types with today's fields that upstream no longer serves, but still decodes."""
_PROCESS: Obj = {'stdin': bool, 'stdout': bool, 'stderr': bool, 'tty': bool, 'container': str}
_OPTIONS: dict[str, Obj] = {
    'attach': _PROCESS,
    'exec': _PROCESS | {'command': tuple[str, ...]},
    'portforward': {'ports': tuple[int, ...]},
    'proxy': {'path': str},
}
"""The type of each option of a connection, by subresource. OpenAPI has no schemas for them."""


def begin(a: Attributes) -> Reinvocation:
    """Complete the object for the first webhook or policy that matches the write, and return the write's state.

    Other writes save this work, because the registry drops the status or normalises the object later.
    """
    if a.reinvocation is None:
        a.reinvocation = Reinvocation()
        if a.obj is not None and a.subresource_type is None:
            a.kind.strategy.default_status(a.obj)
            normalise(a.kind, a.obj, a.old)
    return a.reinvocation


def decoded(seen: Attributes, patched: Obj, conform: SchemaConformer, validation: FieldValidation = 'Ignore') -> Obj:
    """Decode the result of a patch of `seen.obj`. Raises InternalError, and what `weigh` does."""
    try:
        as_object(patched)
        seen.load.is_shallow = False
        weigh(patched, seen.old, seen.load)
        if seen.kind.edition:
            return _custom(seen.object_type, patched, conform)
        _check_type(seen, patched)
        if seen.operation == 'CONNECT':
            return _options(_OPTIONS[seen.subresource], patched, validation)
        return conform(seen.object_type, patched, validation)[0]
    except gostruct.Mismatch as e:
        raise InternalError(f'cannot decode the {seen.object_type.kind}: {e}') from None
    except DecodeError as e:
        raise InternalError(f"couldn't get version/kind; {e}") from None
    except BadRequest as e:
        raise InternalError(e.why if isinstance(e, UndecodableObject) else str(e)) from None


async def adopt(a: Attributes, seen: Attributes, obj: Obj, worker: Worker) -> None:
    """Make a decoded object, which has the version of `seen`, the object of the write, and fill in its defaults."""
    assert a.obj is not None
    assert seen.obj is not None
    seen.obj.clear()
    seen.obj.update(obj)
    a.is_patched = begin(a).is_unconverted = True
    if a.subresource_type is not None:
        return
    if seen is a or a.kind.edition:
        await worker.run(a.load, seen.kind.strategy.default_patched, seen.obj)
    await take_over(a, seen)
    if seen is not a and not a.kind.edition:  # an alias has the defaults of its stored kind
        await worker.run(a.load, a.kind.strategy.default_patched, a.obj)
    if seen is not a or not a.kind.strategy.keeps_normal_form:
        await worker.run(a.load, normalise, a.kind, a.obj)


def end(a: Attributes, plugin: str, conform: SchemaConformer) -> None:
    """End a plugin's pass. Only now does upstream convert a patched object back to the type of the request."""
    state = a.reinvocation
    if state is None:
        return
    if state.is_unconverted and a.obj is not None:
        _convert(a, a.obj, conform)
    state.is_unconverted = False
    state.leave(plugin, a.obj)


def _convert(a: Attributes, obj: Obj, conform: SchemaConformer) -> None:
    if a.kind.edition and a.subresource_type is None:
        check_version(obj, a.kind)
        return
    _check_type(a, obj)
    obj.update(apiVersion=a.object_type.api_version, kind=a.object_type.kind)
    if a.subresource_type is None:
        a.kind.strategy.default(obj)
    elif a.kind.edition:
        conform(a.object_type, obj, 'Ignore')  # it prunes the Scale in place


def is_changed(a: Attributes, seen: Attributes, obj: Obj) -> bool:
    """Whether upstream counts a webhook's patch, which has made `obj`, as a change.

    The first patch of a typed object counts if the write has set the time of a manager, since JSON cuts its fraction.
    """
    if obj != seen.obj:
        return True
    if a.is_patched or a.kind.edition:
        return False
    new, old = (get_path(one or {}, 'metadata.managedFields') or () for one in (seen.obj, seen.old))
    return any('time' in entry and entry not in old for entry in new)


def _options(types: Obj, obj: Obj, validation: FieldValidation) -> Obj:
    """The patched options of a connection, without unknown and empty ones. Raises Mismatch, InternalError."""
    types = {'apiVersion': str, 'kind': str, **types}
    unknown = [f'unknown field "{key}"' for key in obj if key not in types]
    if unknown and validation == 'Strict':
        raise InternalError(f'strict decoding error: {", ".join(unknown)}')
    return {key: value for key, value in obj.items() if key in types and gostruct.read(types[key], value)}


def _check_type(seen: Attributes, obj: Obj) -> None:
    """Raise InternalError if a patched built-in object names a type that cannot be converted to its own."""
    r = seen.object_type
    api_version = obj.get('apiVersion') or r.api_version
    kind = obj.get('kind') or r.kind
    if (api_version, kind) != (r.api_version, r.kind):
        group, _, version = api_version.rpartition('/')
        key = f'{group}/{version}/{kind}'
        if key not in _RETIRED and key not in builtin_definitions(seen.kind.strategy.gates).kinds:
            scheme = 'pkg/api/legacyscheme/scheme.go:30'
            raise InternalError(f'no kind "{kind}" is registered for version "{api_version}" in scheme "{scheme}"')
        if (group, kind) != (r.group, r.kind):
            raise InternalError(f'converting ({version}.{kind}) to ({r.version}.{r.kind}): unknown conversion')


def _custom(r: Resource, obj: Obj, conform: SchemaConformer) -> Obj:
    """A patched custom resource, or its Scale. It keeps unknown and empty fields, which are pruned later."""
    if not obj.get('kind'):
        raise InternalError("Object 'Kind' is missing in the patched object")
    given = obj['metadata'] = obj.get('metadata') or {}
    if not isinstance(given, dict):
        raise InternalError('the metadata of the patched object is no object')
    # Validation relies on the types in the metadata, and in that of embedded resources.
    normal = conform(r, clone(obj), 'Ignore')[0]['metadata']
    obj['metadata'] = {
        key: normal.get(key, value) for key, value in given.items() if key in normal or value is not None
    }
    return obj
