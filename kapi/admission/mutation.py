"""The object that a mutating webhook or policy gets, and the decoding of the one that its patch makes.

Source: apiserver pkg/admission/plugin/webhook/mutating/dispatcher.go, plugin/policy/mutating/dispatcher.go.
"""

from __future__ import annotations

from collections.abc import Callable

from kapi.admission.chain import Attributes
from kapi.admission.reinvocation import Reinvocation
from kapi.admission.versions import take_over
from kapi.errors import BadRequest, InternalError
from kapi.registry.normal import normalise
from kapi.registry.options import Validation
from kapi.schemas.builtin import definitions
from kapi.schemas.decode import DecodeError, as_object
from kapi.storage.codec import clone
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

Conform = Callable[[Resource, Obj, Validation], tuple[Obj, list[str]]]
"""A function that normalises and prunes an object by its schema, and also returns warnings. It raises BadRequest."""
_RETIRED = frozenset(
    {
        *(f'apps/v1beta1/{kind}' for kind in ('Deployment', 'StatefulSet')),
        *(f'apps/v1beta2/{kind}' for kind in ('DaemonSet', 'Deployment', 'ReplicaSet', 'StatefulSet')),
        'batch/v1beta1/CronJob',
        'policy/v1beta1/Eviction',
    }
)
"""Types with today's fields that upstream no longer serves, but still decodes."""


def begin(a: Attributes) -> Reinvocation:
    """Complete the object for the first webhook or policy that matches the write, and return the write's state.

    Other writes save this work, because the registry drops the status or normalises the object later.
    """
    if a.reinvocation is None:
        a.reinvocation = Reinvocation()
        if a.obj is not None and a.shown is None:
            a.kind.strategy.default_status(a.obj)
            normalise(a.kind, a.obj, a.old)
    return a.reinvocation


def decoded(seen: Attributes, patched: Obj, conform: Conform, validation: Validation = 'Ignore') -> Obj:
    """Decode the result of a patch of `seen.obj`. Raises InternalError."""
    try:
        as_object(patched)
        if seen.kind.edition and seen.shown is None:
            return _custom(seen.body, patched, conform)
        _check_type(seen, patched)
        return conform(seen.body, patched, validation)[0]
    except DecodeError as e:
        raise InternalError(f"couldn't get version/kind; {e}") from None
    except BadRequest as e:
        raise InternalError(str(e).rpartition(f'cannot be handled as a {seen.body.kind}: ')[2]) from None


async def adopt(a: Attributes, seen: Attributes, obj: Obj) -> None:
    """Make a decoded object, which has the version of `seen`, the object of the write, and fill in its defaults."""
    assert a.obj is not None
    assert seen.obj is not None
    seen.obj.clear()
    seen.obj.update(obj)
    a.is_patched = True
    if a.shown is not None:
        return
    if a.kind.edition:  # each version has its own defaults
        seen.kind.strategy.default(seen.obj)
        await take_over(a, seen)
        return
    await take_over(a, seen)
    strategy = a.kind.strategy
    strategy.default(a.obj)
    strategy.default_status(a.obj)
    if seen is not a or not strategy.keeps_normal_form:
        normalise(a.kind, a.obj)


def _check_type(seen: Attributes, obj: Obj) -> None:
    """Restore the type of a built-in object. Raises InternalError if the patch names one that cannot be converted."""
    r = seen.body
    api_version = obj.get('apiVersion') or r.api_version
    kind = obj.get('kind') or r.kind
    if (api_version, kind) != (r.api_version, r.kind):
        group, _, version = api_version.rpartition('/')
        key = f'{group}/{version}/{kind}'
        if key not in _RETIRED and key not in definitions(seen.kind.strategy.gates).kinds:
            scheme = 'pkg/api/legacyscheme/scheme.go:30'
            raise InternalError(f'no kind "{kind}" is registered for version "{api_version}" in scheme "{scheme}"')
        if (group, kind) != (r.group, r.kind):
            raise InternalError(f'converting ({version}.{kind}) to ({r.version}.{r.kind}): unknown conversion')
    obj['apiVersion'] = r.api_version
    obj['kind'] = r.kind


def _custom(r: Resource, obj: Obj, conform: Conform) -> Obj:
    """A patched custom resource. It keeps unknown and empty fields, which are pruned only when it is stored."""
    if not obj.get('kind'):
        raise InternalError("Object 'Kind' is missing in the patched object")
    if obj.get('apiVersion') != r.api_version:
        raise InternalError(f'request to convert CR from an invalid group/version: {obj.get("apiVersion") or ""}')
    given = obj['metadata'] = obj.get('metadata') or {}
    if not isinstance(given, dict):
        raise InternalError('the metadata of the patched object is no object')
    # Validation relies on the types in the metadata, and in that of embedded resources.
    normal = conform(r, clone(obj), 'Ignore')[0]['metadata']
    obj['metadata'] = {
        key: normal.get(key, value) for key, value in given.items() if key in normal or value is not None
    }
    return obj
