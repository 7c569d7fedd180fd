"""`/scale`: an autoscaling/v1 Scale read from, and written into, the paths that a kind declares."""

from dataclasses import replace
from typing import Any

from kapi.errors import BadRequest, InternalError, InvalidObject, PlainError
from kapi.registry.broken import invalid
from kapi.registry.kind import Kind, PrinterColumn, ScaleSubresource
from kapi.registry.metadata import validate_common
from kcore.meta import fieldsets, managers
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, spec_of
from kcore.meta.selectors import SelectorError, from_label_selector, from_labels
from kcore.meta.times import age

SCALE_KIND = Kind(
    Resource('autoscaling', 'v1', 'scales', 'Scale'),
    name_first=False,
    columns=(
        PrinterColumn('Name', 'metadata.name'),
        PrinterColumn('Desired', lambda scale, _now: spec_of(scale).get('replicas', 0), 'integer'),
        PrinterColumn('Available', 'status.replicas', 'integer'),
        PrinterColumn('Age', lambda scale, now: age(scale['metadata'].get('creationTimestamp'), now)),
    ),
)
"""The kind by which a Scale is read and printed. It is never stored."""
CUSTOM_SCALES = Kind(
    SCALE_KIND.resource,
    columns=(
        PrinterColumn('Desired', 'spec.replicas', 'integer'),
        PrinterColumn('Available', 'status.replicas', 'integer'),
        PrinterColumn('Age', 'metadata.creationTimestamp', 'date'),
    ),
)
"""The kind by which the Scale of a custom resource is printed."""
_REPLICAS = ('f:spec', 'f:replicas')
_UNSET = -(2**31)
"""The replicas in the Scale of a custom resource that has none, as a patch and admission see them."""


def scale_of(kind: Kind, scale: ScaleSubresource, obj: Obj) -> Obj:
    """The Scale of an object; its metadata is the parent's, so that versions can be compared."""
    meta = obj['metadata']
    kept = ('name', 'namespace', 'uid', 'resourceVersion', 'creationTimestamp')
    status: Obj = {'replicas': get_path(obj, scale.status_replicas) or 0}
    text = _selector_text(get_path(obj, scale.selector)) if scale.selector else None
    if text:
        status['selector'] = text
    replicas = get_path(obj, scale.replicas)
    if replicas is None and kind.edition:
        replicas = _UNSET
    return {
        'kind': 'Scale',
        'apiVersion': 'autoscaling/v1',
        'metadata': {k: meta[k] for k in kept if k in meta},
        'spec': {'replicas': replicas} if replicas else {},
        'status': status,
    }


def check_readable(scale: ScaleSubresource, shown: Obj) -> None:
    """Raise InternalError for the Scale of a custom resource without replicas."""
    if shown['spec'].get('replicas') == _UNSET:
        raise InternalError(f'the spec replicas field ".{scale.replicas}" does not exist')


def _selector_text(selector: Any) -> str:
    if isinstance(selector, str):
        return selector
    if not isinstance(selector, dict):
        return ''
    try:
        structured = 'matchLabels' in selector or 'matchExpressions' in selector
        return str(from_label_selector(selector) if structured else from_labels(selector))
    except SelectorError:
        return ''


def apply_scale(kind: Kind, scale: ScaleSubresource, wanted: Obj, obj: Obj) -> Obj:
    """`obj` with the replicas and the version of the Scale. Raises BadRequest, InvalidObject, PlainError.

    A custom resource validates the number itself.
    """
    replicas = spec_of(wanted).get('replicas') or 0
    if replicas == _UNSET and kind.edition:
        raise BadRequest(f'the spec replicas field ".{scale.replicas}" cannot be empty')
    broken = list(validate_common(wanted['metadata'], {}))
    if replicas < 0:
        broken.append(invalid('spec.replicas', replicas, 'must be greater than or equal to 0'))
    if broken and not kind.edition:
        raise InvalidObject('Scale', 'autoscaling', obj['metadata']['name'], broken)
    target = obj
    *parents, leaf = scale.replicas.split('.')
    for depth, part in enumerate(parents, 1):
        target = target.setdefault(part, {})
        if not isinstance(target, dict):
            raise PlainError(
                f'value cannot be set because .{".".join(parents[:depth])} is not a map[string]interface{{}}'
            )
    target[leaf] = replicas
    given = wanted.get('metadata') or {}
    if given.get('resourceVersion'):
        obj['metadata']['resourceVersion'] = given['resourceVersion']
    return obj


def with_managers(kind: Kind, scale: ScaleSubresource, shown: Obj, obj: Obj) -> Obj:
    """The Scale `shown` with the managers that own the replicas of `obj`. Source: managedfields/scalehandler.go."""
    owners = [
        managers.Owned(replace(o.manager, api_version=SCALE_KIND.resource.api_version), {_REPLICAS}, o.time)
        for o in managers.read_managed(obj['metadata'].get('managedFields'))
        if (path := _path(kind, scale, o.manager.api_version)) and o.holds(path)
    ]
    if not owners:
        return shown
    return shown | {'metadata': shown['metadata'] | {'managedFields': managers.write_managed(owners)}}


def take_managers(kind: Kind, scale: ScaleSubresource, written: Obj, obj: Obj) -> None:
    """Record the managers of the written Scale's replicas in the managed fields of `obj`. A new entry has no time.

    An updater's replicas move to the version of the request. Entries of a removed version are dropped.
    """
    own = obj['apiVersion']
    owners = {
        replace(o.manager, api_version=own): o
        for o in managers.read_managed(written['metadata'].get('managedFields'))
        if o.holds(_REPLICAS)
    }
    owned = managers.read_managed(obj['metadata'].pop('managedFields', None))
    if kind.definition is not None:
        owned = [entry for entry in owned if entry.manager.api_version in kind.definition.schemas]
    for entry in owned:
        path = _path(kind, scale, entry.manager.api_version)
        who = replace(entry.manager, api_version=own) if entry.manager.operation == 'Apply' else entry.manager
        if path and entry.holds(path) and not owners.pop(who, None):
            entry.lose(fieldsets.encode([path]))
    owned += [managers.Owned(who, {_path(kind, scale, own)}) for who in owners]
    entries = managers.write_managed(owned)
    if entries:
        obj['metadata']['managedFields'] = entries


def _path(kind: Kind, scale: ScaleSubresource, api_version: str) -> fieldsets.Path:
    """The path of the replicas in a manager's version; empty if that version has no scale."""
    replicas = scale.replicas if kind.definition is None else kind.definition.replicas.get(api_version)
    return tuple(f'f:{part}' for part in replicas.split('.')) if replicas else ()
