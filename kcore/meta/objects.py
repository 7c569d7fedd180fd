"""Accessors for objects in their canonical form (the dict that the JSON decoder made), and for conditions and owners.

Conditions and owner references appear on most kinds with the same shape; these are the only places that know it.
"""

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any

from kcore.meta.gvk import Resource
from kcore.meta.times import format_time

Obj = dict[str, Any]
AnyObj = Mapping[str, Any]


def meta(obj: AnyObj) -> dict[str, Any]:
    return obj.get('metadata') or {}


def spec_of(obj: AnyObj) -> Obj:
    return obj.get('spec') or {}


def status_of(obj: AnyObj) -> Obj:
    return obj.get('status') or {}


def name_of(obj: AnyObj) -> str:
    return str((obj.get('metadata') or {}).get('name', ''))


def namespace_of(obj: AnyObj) -> str:
    """The object's namespace; empty for a cluster-scoped object."""
    return str((obj.get('metadata') or {}).get('namespace') or '')


def uid_of(obj: AnyObj) -> str:
    return str((obj.get('metadata') or {}).get('uid') or '')


def labels_of(obj: AnyObj) -> dict[str, str]:
    return (obj.get('metadata') or {}).get('labels') or {}


def annotations_of(obj: AnyObj) -> dict[str, str]:
    return (obj.get('metadata') or {}).get('annotations') or {}


def finalizers_of(obj: AnyObj) -> list[str]:
    return meta(obj).get('finalizers') or []


def key_of(obj: AnyObj) -> str:
    """`namespace/name`, or `name` for a cluster-scoped object."""
    m = obj.get('metadata') or {}
    namespace = m.get('namespace')
    return f'{namespace}/{m["name"]}' if namespace else str(m['name'])


def split_key(key: str) -> tuple[str, str]:
    """(namespace, name) of what `key_of` made; the namespace is empty for a cluster-scoped object."""
    namespace, _, name = key.rpartition('/')
    return namespace, name


def deleting(obj: AnyObj) -> bool:
    return bool((obj.get('metadata') or {}).get('deletionTimestamp'))


def controller_of(obj: AnyObj) -> dict[str, Any] | None:
    """The one owner reference with `controller: true`."""
    refs: Iterable[Obj] = (obj.get('metadata') or {}).get('ownerReferences') or ()
    for ref in refs:
        if ref.get('controller'):
            return ref
    return None


def owner_ref(owner: AnyObj, resource: Resource) -> dict[str, Any]:
    """The reference by which `owner` controls an object, blocking the owner's foreground deletion."""
    return {
        'apiVersion': resource.api_version,
        'kind': resource.kind,
        'name': name_of(owner),
        'uid': uid_of(owner),
        'controller': True,
        'blockOwnerDeletion': True,
    }


def get_path(obj: AnyObj, path: str) -> Any:
    """The value at a dotted path such as `spec.template.spec`, or None. Lists are not entered."""
    found: Any = obj
    for part in path.split('.'):
        if type(found) is not dict and not isinstance(found, Mapping):  # the second test is slow
            return None
        found = found.get(part)
    return found


def get_condition(obj: AnyObj, kind: str) -> dict[str, Any] | None:
    """The entry of `status.conditions` whose type is `kind`."""
    conditions: Iterable[Obj] = status_of(obj).get('conditions') or ()
    for condition in conditions:
        if condition.get('type') == kind:
            return condition
    return None


def condition_is(obj: AnyObj, kind: str, status: str = 'True') -> bool:
    found = get_condition(obj, kind)
    return found is not None and found.get('status') == status


def set_condition(obj: Obj, kind: str, status: str, now: datetime, *, reason: str = '', message: str = '') -> bool:
    """Set a condition in place; `lastTransitionTime` moves only when `status` changes. Returns whether it changed."""
    conditions: list[dict[str, Any]] = status_of(obj).get('conditions') or []
    obj.setdefault('status', {})['conditions'] = conditions
    found = next((c for c in conditions if c.get('type') == kind), None)
    if found is None:
        found = {'type': kind}
        conditions.append(found)
    before = dict(found)
    if found.get('status') != status:
        found['status'] = status
        found['lastTransitionTime'] = format_time(now)
    for name, text in (('reason', reason), ('message', message)):
        if text:
            found[name] = text
        else:
            found.pop(name, None)
    return found != before


def is_pod_ready(pod: AnyObj) -> bool:
    return condition_is(pod, 'Ready')


def is_pod_finished(pod: AnyObj) -> bool:
    """Succeeded or Failed: its containers will never run again."""
    return status_of(pod).get('phase') in {'Succeeded', 'Failed'}
