"""Create objects and print the result; shared by `create`, `run` and `expose`."""

from __future__ import annotations

from kclient.blocking.jsonpath import compact
from kclient.blocking.manifests import Manifest
from kcore.meta.objects import Obj
from kctl.verbs.lib.session import Session
from kctl.verbs.lib.targets import resolve
from kctl.verbs.lib.writing import Writer

LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration'


def create(session: Session, writer: Writer, obj: Obj, done: str = 'created') -> None:
    """Create an object that the command has made. Without a server it shows a namespace only if one was asked for."""
    known = resolve(session, Manifest(obj, ''))
    path = known.resource.path(obj['metadata'].get('namespace'))
    if not session.flags.namespace:
        obj['metadata'].pop('namespace', None)
    writer.report(writer.send('POST', path, obj), done)


def annotated(obj: Obj) -> Obj:
    """Return a copy of `obj` that holds its own JSON in kubectl's last-applied annotation."""
    meta = obj['metadata']
    notes = {k: v for k, v in (meta.get('annotations') or {}).items() if k != LAST_APPLIED}
    bare = {**obj, 'metadata': {**meta, 'annotations': notes}}
    text = compact(bare) + '\n'
    return {**bare, 'metadata': {**meta, 'annotations': {**notes, LAST_APPLIED: text}}}
