"""Converts at each read what the pass has left. Most clusters never use this.

The pass stops at a full store. And with `--keep-stored-templates`, which each server of several machines has, it
leaves the workloads that 0.2.0 stored. At Kubernetes 1.33 such a server shows their pod templates as they are stored.
A controller may have cached those, and it learns of a Deployment and of its ReplicaSet, or of a StatefulSet and its
revision, by separate watches. Whichever were rewritten first, it would see two templates and start a rollout. No server
knows when the last such cache is gone, so a template keeps its stored bytes until a write really changes it.
"""

from dataclasses import replace

import orjson

from kapi.migrations.forms import OldForms
from kapi.storage.base import Change, Storage, Versioned
from kapi.storage.codec import encode
from kapi.storage.converting import ConvertingStorage
from kcore.meta.objects import Obj, get_path

WORKLOADS = '/registry/apps/'
_REVISIONS = f'{WORKLOADS}controllerrevisions/'


def is_old_workload(key: str, value: bytes) -> bool:
    return key.startswith(WORKLOADS) and value.startswith(b'{"apiVersion"')


class Unconverted(ConvertingStorage):
    """Shows the values under `prefix` in today's form. With `as_stored`, readers get old pod templates unchanged."""

    def __init__(self, inner: Storage, forms: OldForms, prefix: str, *, as_stored: bool) -> None:
        super().__init__(inner)
        self._forms = forms
        self._prefix = prefix
        self._as_stored = as_stored

    def _converted(self, key: str, value: bytes) -> bytes:
        normal = self._forms.converted(key, value) if key.startswith(self._prefix) else value
        if self._as_stored and normal is not value and is_old_workload(key, value):
            return encode(_with_template(key, normal, value))
        return normal

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        if not key.startswith(WORKLOADS):
            return await super().update(key, change, ttl_s=ttl_s, origin=origin)

        async def keeping(current: Versioned) -> bytes:
            # A written template is normalised, and must compare equal. A revision's data is compared as it was read.
            convert = self._converted if key.startswith(_REVISIONS) else self._forms.converted
            normal = convert(key, current.value)
            value = await change(replace(current, value=normal))
            if value == normal:
                return current.value
            is_old = normal is not current.value and is_old_workload(key, current.value)
            if is_old and _template(key, value) in (_template(key, normal), _template(key, current.value)):
                return orjson.dumps({'apiVersion': 'apps/v1'} | _with_template(key, value, current.value))
            return value

        return self._seen(await self._inner.update(key, keeping, ttl_s=ttl_s))  # `origin` lacks the stored bytes


def _template(key: str, value: bytes) -> object:
    return get_path(orjson.loads(value), 'data' if key.startswith(_REVISIONS) else 'spec.template')


def _with_template(key: str, value: bytes, stored: bytes) -> Obj:
    obj: Obj = orjson.loads(value)
    holder, field = (obj, 'data') if key.startswith(_REVISIONS) else (obj['spec'], 'template')
    holder[field] = _template(key, stored)
    return obj
