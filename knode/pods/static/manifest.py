"""Turns a manifest file into the static pod that this node runs. Pure.

The pod belongs to its file and its node: its name ends in the node's, its uid is a hash of both and of what the file
says, so that a changed manifest is another pod. Source: pkg/kubelet/config/common.go, pkg/kubelet/types/pod_update.go.
Differs: a `metadata.uid` in the manifest goes into the hash instead of standing for it, since the pod's directory is
named by the uid.
"""

import hashlib
import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

import orjson
import yaml

from kcore import goyaml
from kcore.meta.objects import Obj, spec_of
from kcore.meta.podrefs import api_reference
from kcore.meta.times import format_time

HASH = 'kubernetes.io/config.hash'
SEEN = 'kubernetes.io/config.seen'
SOURCE = 'kubernetes.io/config.source'
MIRROR = 'kubernetes.io/config.mirror'
TOLERATION = {'operator': 'Exists', 'effect': 'NoExecute'}
MANIFEST_BYTES_MAX = 10 << 20
"""The size limit of a static pod's manifest, which is the kubelet's `maxConfigLength`."""
_TYPES = {
    **dict.fromkeys(('metadata', 'spec', 'metadata.annotations', 'metadata.labels'), dict),
    **dict.fromkeys(('spec.initContainers', 'spec.tolerations', 'spec.volumes'), list),
}
_NAME = re.compile(r'[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?')


class ManifestError(ValueError):
    """A file that describes no pod; the text goes into an event."""


def is_static(pod: Obj) -> bool:
    """Whether the pod is not from the API. The annotation alone proves nothing, since any user can set it."""
    from_api = 'resourceVersion' in pod['metadata'] or is_mirror(pod)
    return not from_api and _annotations(pod).get(SOURCE, 'api') != 'api'


def is_mirror(pod: Obj) -> bool:
    return MIRROR in _annotations(pod)


def _annotations(pod: Obj) -> Mapping[str, str]:
    return pod['metadata'].get('annotations') or {}


def static_pod(data: bytes, path: str, node: str, now: datetime) -> dict[str, Any]:
    """The pod of one file. Raises ManifestError."""
    given = _decode(data)
    meta = given.get('metadata') or {}
    spec = spec_of(given)
    name = f'{meta.get("name") or ""}-{node.lower()}'
    if given.get('kind') != 'Pod' or given.get('apiVersion') != 'v1':
        raise ManifestError(f'not a Pod of v1 but {given.get("kind")!r} of {given.get("apiVersion")!r}')
    if not meta.get('name') or not _NAME.fullmatch(name):
        raise ManifestError(f'metadata.name: {meta.get("name")!r} is no name of a pod')
    _check(spec)
    digest = hashlib.sha256(orjson.dumps([node, path, given], option=orjson.OPT_SORT_KEYS)).hexdigest()[:32]
    annotations = (meta.get('annotations') or {}) | {HASH: digest, SEEN: format_time(now), SOURCE: 'file'}
    kept = {k: meta[k] for k in ('labels',) if meta.get(k)}
    return {
        'apiVersion': 'v1',
        'kind': 'Pod',
        'metadata': {
            **kept,
            'name': name,
            'namespace': meta.get('namespace') or 'default',
            'uid': digest,
            'annotations': annotations,
            'creationTimestamp': format_time(now),
        },
        'spec': {**spec, 'nodeName': node, 'tolerations': [*(spec.get('tolerations') or ()), TOLERATION]},
        'status': {'phase': 'Pending'},
    }


def _decode(data: bytes) -> dict[str, Any]:
    try:
        given = goyaml.load(data)
        orjson.dumps(given)
    except (yaml.YAMLError, TypeError, ValueError, RecursionError) as e:
        raise ManifestError(f'neither YAML nor JSON: {e}') from e
    if not isinstance(given, dict):
        raise ManifestError('no object')
    for field, kind in _TYPES.items():
        parent, _, name = field.rpartition('.')
        value = (given.get(parent) or {} if parent else given).get(name)
        if value is not None and not isinstance(value, kind):
            raise ManifestError(f'{field}: must be a {"map" if kind is dict else "list"}')
    return given


def _check(spec: Obj) -> None:
    """Check the fields that the node's code relies on, since the API server has not validated the manifest."""
    containers = spec.get('containers')
    if not isinstance(containers, list) or not containers:
        raise ManifestError('spec.containers: there has to be one')
    names = set()
    for c in [*containers, *(spec.get('initContainers') or ())]:
        if not isinstance(c, dict) or not c.get('image') or not _NAME.fullmatch(str(c.get('name') or '')):
            raise ManifestError('spec.containers: each needs a name and an image')
        if c['name'] in names:
            raise ManifestError(f'spec.containers: {c["name"]!r} twice')
        names.add(c['name'])
    if spec.get('ephemeralContainers'):
        raise ManifestError('spec.ephemeralContainers: not in a static pod')


def check_references(pod: Obj) -> None:
    """Raise ManifestError if the pod refers to API objects."""
    try:
        found = api_reference(pod['spec'])
    except (AttributeError, TypeError) as e:
        raise ManifestError('spec: a volume or a variable is malformed') from e
    if found:
        raise ManifestError(f'static pods may not reference {found}')


def mirror_of(pod: Obj, node: Obj) -> dict[str, Any]:
    """The object that stands for a static pod in the API, owned by its node."""
    meta = pod['metadata']
    owner = {'apiVersion': 'v1', 'kind': 'Node', 'controller': True}
    kept = {k: meta[k] for k in ('name', 'namespace', 'labels') if k in meta}
    return {
        'apiVersion': 'v1',
        'kind': 'Pod',
        'metadata': {
            **kept,
            'annotations': {**meta['annotations'], MIRROR: meta['annotations'][HASH]},
            'ownerReferences': [owner | {'name': node['metadata']['name'], 'uid': node['metadata']['uid']}],
        },
        'spec': pod['spec'],
    }


def marked_deleted(pod: Obj, now: datetime) -> Obj:
    """The pod marked as deleted with its own grace period, for when its manifest is gone."""
    grace = int(pod['spec'].get('terminationGracePeriodSeconds', 30))
    meta = {**pod['metadata'], 'deletionTimestamp': format_time(now), 'deletionGracePeriodSeconds': grace}
    return {**pod, 'metadata': meta}
