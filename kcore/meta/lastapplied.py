"""The annotation of client-side `kubectl apply`, as server-side apply reads and keeps it. Pure.

Source: apimachinery/pkg/util/managedfields/internal/{lastappliedmanager,lastappliedupdater}.go.
"""

import orjson

from kcore.meta.fieldsets import Tree, changes, describe, subtract
from kcore.meta.names import ANNOTATIONS_MAX_BYTES
from kcore.meta.objects import Obj
from kcore.meta.schema import Node

LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration'


def note(metadata: Obj, config: Obj) -> None:
    """Update an existing last-applied annotation, for users who switch back to client-side apply."""
    annotations = metadata.get('annotations') or {}
    if not annotations.get(LAST_APPLIED):
        return
    own = config.get('metadata') or {}
    if own.get('annotations') is not None:
        own = own | {'annotations': {k: v for k, v in own['annotations'].items() if k != LAST_APPLIED}}
    text = orjson.dumps({**config, 'metadata': own}, option=orjson.OPT_SORT_KEYS).decode() + '\n'
    others = {k: v for k, v in annotations.items() if k != LAST_APPLIED}
    size = len(LAST_APPLIED) + len(text) + sum(len(k) + len(v or '') for k, v in others.items())
    metadata['annotations'] = others | ({LAST_APPLIED: text} if size <= ANNOTATIONS_MAX_BYTES else {})


def untouched(live: Obj, schema: Node) -> Tree:
    """The fields that kubectl has applied client-side and that still have the applied value."""
    text = ((live.get('metadata') or {}).get('annotations') or {}).get(LAST_APPLIED)
    try:
        last = orjson.loads(text or 'null')
        if not isinstance(last, dict) or last.get('apiVersion') != live.get('apiVersion'):
            return None
        changed, removed = changes(last, live, schema)
        return subtract(subtract(describe(last, schema) or None, changed), removed)
    except orjson.JSONDecodeError, orjson.JSONEncodeError, RecursionError:
        return None
