"""Compare two versions of a value as a Go server does, which cannot tell some zero values from absent fields."""

from __future__ import annotations

import re
from typing import Any

from kcore.meta.objects import Obj
from kcore.meta.quantity import parse

_OMITTED_WHEN_ZERO = frozenset({
    'apiGroup', 'audience', 'containerName', 'effect', 'fsType', 'host', 'hostIP', 'hostIPC', 'hostNetwork', 'hostPID',
    'hostPort', 'hostname', 'initialDelaySeconds', 'key', 'medium', 'metadata', 'name', 'nodeName', 'operator',
    'prefix', 'priorityClassName', 'readOnly', 'serviceAccount', 'serviceAccountName', 'serviceName', 'stdin',
    'stdinOnce', 'subPath', 'subPathExpr', 'subdomain', 'targetContainerName', 'tty', 'value', 'volumeName',
    'workingDir',
})  # fmt: skip
"""Fields of immutable specs whose zero value means the same as their absence (k8s.io/api/core/v1/types.go).

A Go client that reads an object and writes it back drops `readOnly: false`. `runAsUser: 0` is different: it stays.
"""
_QUANTITY = re.compile(r'(\.resources\.(limits|requests)\..+|\.sizeLimit)$')
_LABEL_MAPS = frozenset({'annotations', 'labels', 'matchLabels', 'nodeSelector', 'options', 'volumeAttributes'})


def differences(old: Any, new: Any, path: str = '') -> list[str]:
    """The deepest paths at which the values differ."""
    if old == new:
        return []
    if isinstance(old, dict) and isinstance(new, dict) and path.rpartition('.')[2] not in _LABEL_MAPS:
        keys = sorted({*old, *new})
        return [p for key in keys for p in differences(_meant(old, key), _meant(new, key), f'{path}.{key}')]
    if _QUANTITY.search(path) and isinstance(old, str) and isinstance(new, str) and parse(old) == parse(new):
        return []
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [p for i, item in enumerate(new) for p in differences(old[i], item, f'{path}[{i}]')]
    return [path]


def _meant(holder: Obj, key: str) -> Any:
    value = holder.get(key)
    if key == 'divisor':  # Go writes an absent quantity as "0"
        return parse(value or 0)
    return (value or None) if key in _OMITTED_WHEN_ZERO else value


def without(value: Obj | None, *keys: str) -> Obj:
    return {key: item for key, item in (value or {}).items() if key not in keys}
