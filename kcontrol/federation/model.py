"""References to objects, and helpers for all kinds. Pure."""

import hashlib
from copy import deepcopy
from datetime import datetime
from typing import NamedTuple

import orjson

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, name_of, namespace_of, set_condition, spec_of, status_of

Verdict = tuple[bool, str, str]
"""Status, reason and message of a condition."""


class Ref(NamedTuple):
    resource: Resource
    namespace: str
    name: str

    @staticmethod
    def of(resource: Resource, obj: Obj) -> Ref:
        return Ref(resource, namespace_of(obj), name_of(obj))

    @property
    def key(self) -> str:
        return f'{self.namespace}/{self.name}' if self.namespace else self.name

    def __str__(self) -> str:
        return f'{self.resource.qualified}/{self.namespace}/{self.name}'

    def new(self, metadata: Obj | None = None, **fields: object) -> Obj:
        named = {'name': self.name} | ({'namespace': self.namespace} if self.namespace else {})
        kind = {'apiVersion': self.resource.api_version, 'kind': self.resource.kind}
        return {**kind, 'metadata': named | (metadata or {}), **fields}


def digest(value: object) -> str:
    return hashlib.sha256(orjson.dumps(value, option=orjson.OPT_SORT_KEYS)).hexdigest()[:12]


def kind_of(obj: Obj) -> str:
    """The object's kind with its group, such as `Job.batch` or `Service`."""
    return f'{obj["kind"]}.{obj["apiVersion"].rpartition("/")[0]}'.rstrip('.')


def replicas_of(obj: Obj) -> int | None:
    replicas = get_path(obj, 'spec.replicas')
    return replicas if isinstance(replicas, int) else None


def pod_spec_of(obj: Obj) -> Obj:
    """The pod spec in a workload's template; empty for a kind without a pod template."""
    holder = spec_of(obj)['jobTemplate'] if kind_of(obj) == 'CronJob.batch' else obj
    spec = get_path(holder, 'spec.template.spec')
    return spec if isinstance(spec, dict) else {}


def conditions(obj: Obj, now: datetime, **verdicts: Verdict) -> list[Obj]:
    """The object's conditions, with the given ones added or updated."""
    found: list[Obj] = deepcopy(status_of(obj).get('conditions') or [])
    holder = {'status': {'conditions': found}}
    for kind, (holds, reason, message) in verdicts.items():
        set_condition(holder, kind, str(holds), now, reason=reason, message=message)
    return holder['status']['conditions']
