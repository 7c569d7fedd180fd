"""A write converted to another version of its resource, for the webhooks and policies that match that version.

What admission gets is in the version that the client wrote in, or, of a built-in kind with several, in the stored one.
Source: apiserver pkg/admission/plugin/webhook/generic/{webhook,conversion}.go.
"""

from dataclasses import replace

from kapi.admission.chain import Attributes
from kapi.errors import ConversionFailed
from kapi.registry.alias import to_served, to_stored
from kapi.registry.kind import Kind
from kcore.meta.objects import Obj


async def seen_as(a: Attributes, kind: Kind) -> Attributes:
    """The write `a` with its objects converted to `kind`.

    It shares warnings and annotations with `a`. Raises InternalError of a conversion webhook.
    """
    if _version(kind) == _version(a.kind):
        return a
    if a.subresource_type is not None:  # a Scale, an Eviction: its type has no other version
        return replace(a, kind=kind, converted_from=a.request_kind)
    obj = await _converted(a.obj, a.kind, kind)
    old = await _converted(a.old, a.kind, kind)
    return replace(a, kind=kind, converted_from=a.request_kind, obj=obj, old=old)


async def take_over(a: Attributes, seen: Attributes) -> None:
    """Copy the object of `seen`, which is in another version, back to `a.obj`. Raises as `seen_as`, and BadRequest."""
    if seen is a or a.obj is None:
        return
    changed = await _converted(seen.obj, seen.kind, a.kind)
    assert changed is not None, 'no plugin takes an object away'
    a.obj.clear()
    a.obj.update(changed)


def check_version(obj: Obj, kind: Kind) -> None:
    """Raise ConversionFailed if a patch has changed the apiVersion of a custom resource."""
    wanted = kind.resource.api_version
    if obj.get('apiVersion') != wanted:
        named = f'{obj.get("apiVersion") or "/"}, Kind={obj["kind"]}'
        raise ConversionFailed(f'{named} is unstructured and is not suitable for converting to "{wanted}"')


def _version(kind: Kind) -> tuple[str, str]:
    return kind.resource.group, kind.resource.version


async def _converted(obj: Obj | None, was: Kind, wanted: Kind) -> Obj | None:
    if obj is None:
        return None
    if was.edition:
        check_version(obj, was)
    api_version = wanted.resource.api_version
    if was.conversion is not None:
        return await was.conversion.converted(obj, api_version)
    return {**to_served(wanted, to_stored(was, obj)), 'apiVersion': api_version}
