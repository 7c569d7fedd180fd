"""Today's form of a value that an earlier release stored.

Up to 0.2.0, a built-in object was stored as the client's JSON. Such a value begins with `apiVersion`, while
`kapi.storage.codec` writes `kind` first.
"""

import re
from collections.abc import Sequence
from typing import Any

import orjson
import structlog

from kapi import addons
from kapi.migrations.misfiled import KeyMismatchRepair
from kapi.registry.kind import Kind
from kapi.registry.normal import schema_of
from kapi.registry.own import OWN_FIELD_MANAGER
from kapi.schemas.normal import INT_RANGES
from kapi.schemas.props import PRESERVE_UNKNOWN, child_schemas
from kapi.storage.codec import encode
from kcore.meta.objects import Obj, get_path
from kcore.meta.schema import Node
from kcore.meta.times import format_micro, parse_time

log = structlog.get_logger('kapi.migrations')

_CLIENT_JSON = re.compile(rb'\{"apiVersion":"([^"]+)","kind":"(\w+)"')
_ADDITIONS = (
    '/registry/apiregistration.k8s.io/apiservices/v1beta1.metrics.k8s.io',
    '/registry/rbac.authorization.k8s.io/clusterroles/system:aggregated-metrics-reader',
)
"""The objects that yield to a chart's, which 0.2.0 wrote without the field manager that says so."""


class OldForms:
    """Converts the values of the built-in `kinds`, and repairs misfiled ones."""

    def __init__(self, kinds: Sequence[Kind]) -> None:
        self._kinds = {(k.resource.api_version.encode(), k.resource.kind.encode()): k for k in kinds}
        self._misfiled = KeyMismatchRepair(kinds)

    def converted(self, key: str, value: bytes) -> bytes:
        """The value in today's form; `value` itself if it has that form, or has none."""
        value = self._misfiled.repaired(key, value)
        named = _CLIENT_JSON.match(value)
        if named is None or (named[1], named[2]) not in self._kinds:
            return value
        try:
            obj = orjson.loads(value)
            _normalise(self._kinds[named[1], named[2]], obj)
            if named[2] == b'CustomResourceDefinition':
                for version in obj['spec']['versions']:
                    _keep_open(get_path(version, 'schema.openAPIV3Schema') or {})
            elif named[2] == b'ControllerRevision':
                self._normalise_revision(obj)
            elif key in _ADDITIONS and addons.managers(obj) == {OWN_FIELD_MANAGER}:
                for entry in obj['metadata']['managedFields']:
                    if not entry.get('subresource'):
                        entry['manager'] = addons.ADDON_MANAGER
            return encode(obj)
        except Exception as e:
            log.warning('an object of an earlier release is served as it is stored', key=key, err=repr(e))
            return value

    def _normalise_revision(self, revision: Obj) -> None:
        """Normalise the template of a revision of our own controllers. Only those have `$patch` as its last key."""
        template = get_path(revision, 'data.spec.template')
        if isinstance(template, dict) and list(template)[-1:] == ['$patch']:
            directive = template.pop('$patch')
            _normalise(self._kinds[b'v1', b'PodTemplate'], {'metadata': {}, 'template': template})
            template['$patch'] = directive
            revision['data'] = orjson.loads(orjson.dumps(revision['data'], option=orjson.OPT_SORT_KEYS))


def _normalise(kind: Kind, obj: Obj) -> None:
    schema = schema_of(kind)
    if schema is None:
        return
    if not schema.normalise(obj):
        schema.prune(obj)
        if not schema.normalise(_mended(schema.root, obj)):
            raise ValueError(schema.inspect(obj).type_error)
    kind.strategy.default(obj)
    schema.normalise(obj)


def _keep_open(props: Obj) -> None:
    """Turn `additionalProperties: true` of an earlier schema into preserving unknown fields.

    The keyword used to keep whole values. Now it prunes them, so the next write would lose data.
    """
    if props.get('additionalProperties') is True:
        del props['additionalProperties']
        props[PRESERVE_UNKNOWN] = True
    for below in child_schemas(props):
        _keep_open(below)


def _mended(node: Node | None, value: Any) -> Any:
    """Replace each value that only 0.2.0 and 0.1.0 accepted by the nearest valid one."""
    if node is None or value is None:
        return value
    if isinstance(value, dict):
        value.update({key: _mended(node.child(key), item) for key, item in value.items()})
    elif isinstance(value, list):
        value[:] = [_mended(node.items, item) for item in value]
    elif node.type in {'time', 'micro-time'}:
        return format_micro(parse_time(value))
    elif node.type == 'int-or-string' and isinstance(value, int):
        low, high = INT_RANGES['int32']
        return max(low, min(value, high))
    return value
