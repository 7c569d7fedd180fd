"""`kctl diff -f`: the live objects beside what the server would make of their manifests.

Source: kubectl pkg/cmd/diff/diff.go.
"""

import os
import re
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.env import Env
from kcore.meta.objects import Obj, annotations_of
from kctl import printers
from kctl.verbs import apply
from kctl.verbs.lib.making import LAST_APPLIED
from kctl.verbs.lib.session import Session
from kctl.verbs.lib.targets import Target, objects
from kctl.verbs.lib.writing import Writer


def compare(session: Session, options: dict[str, Any]) -> int:
    """Print the differences, and return 1 if there are any. Raises CommandError, ApiError."""
    if options['force_conflicts'] and not options['server_side']:
        raise CommandError('--force-conflicts only works with --server-side')
    manager = apply.SERVER_SIDE_MANAGER if options['server_side'] else apply.MANAGER
    writer = Writer(session, {'dry_run': 'server', 'field_manager': options['field_manager']}, manager)
    found = objects(session, options, read=False)
    if session.failures:
        return 2
    with tempfile.TemporaryDirectory(prefix='LIVE-') as live, tempfile.TemporaryDirectory(prefix='MERGED-') as merged:
        for target, manifest in found:
            pair = _versions(session, writer, target, manifest, options)
            if not options['show_managed_fields']:
                pair = printers.without_managed_fields(pair[0]), printers.without_managed_fields(pair[1])
            if (manifest['apiVersion'], manifest['kind']) == ('v1', 'Secret'):
                pair = _masked(pair[0], pair[1], 'before'), _masked(pair[1], pair[0], 'after')
            for folder, obj in zip((live, merged), pair, strict=True):
                text = printers.to_yaml(obj) if obj else ''
                Env.real().disk.replace(Path(folder, _file_name(target)), text.encode(), sync=False)
        return _run_diff(live, merged)


def _versions(
    session: Session, writer: Writer, target: Target, manifest: Obj, options: dict[str, Any]
) -> tuple[Obj, Obj]:
    """The live object, which is empty if there is none, and the result of a dry run."""
    for attempts_left in reversed(range(apply.ATTEMPTS)):
        live = _live(session, target)
        if options['server_side']:
            return live, writer.patch(target.path, 'apply', manifest, {}, force=str(options['force_conflicts']).lower())
        if not live:
            return live, writer.send('POST', target.known.resource.path(target.namespace), manifest)
        # The version keeps another writer's changes out of the differences. An object that never rests goes without.
        version = {'resourceVersion': live['metadata']['resourceVersion']} if attempts_left else {}
        notes = {key: value for key, value in annotations_of(manifest).items() if key != LAST_APPLIED}
        kind, change = apply.difference(manifest | {'metadata': manifest['metadata'] | {'annotations': notes}}, live)
        if not change:
            return live, live
        try:
            return live, writer.patch(
                target.path, kind, change | {'metadata': change.get('metadata', {}) | version}, {}
            )
        except ApiError as e:
            if e.reason != 'Conflict' or not attempts_left:
                raise
    raise AssertionError('the last attempt returns or raises')


def _live(session: Session, target: Target) -> Obj:
    try:
        return session.http.get(target.path)
    except ApiError as e:
        if e.code != 404:
            raise
        return {}


def _masked(secret: Obj, other: Obj, side: str) -> Obj:
    """A Secret whose values show only whether they differ from those of its other version."""
    theirs = other.get('data') or {}
    data = {
        key: '***' if theirs.get(key, value) == value else f'*** ({side})'
        for key, value in (secret.get('data') or {}).items()
    }
    return secret | {'data': data} if data else secret


def _file_name(target: Target) -> str:
    resource = target.known.resource
    return f'{resource.api_version.replace("/", ".")}.{resource.kind}.{target.namespace or ""}.{target.name}'


def _run_diff(live: str, merged: str) -> int:
    program, *words = os.environ.get('KUBECTL_EXTERNAL_DIFF', '').split() or ['diff']
    if os.environ.get('KUBECTL_EXTERNAL_DIFF'):
        argv = [program, live, merged, *(word for word in words if re.fullmatch('[a-zA-Z0-9=-]+', word))]
    else:
        argv = [program, '-u', '-N', live, merged]
    try:
        done = subprocess.run(argv, check=False)  # noqa: S603 — the user names the program
    except OSError as e:
        raise CommandError(f'failed to run "{program}": {e.strerror}') from None
    if done.returncode not in (0, 1):
        raise CommandError(f'failed to run "{program}": exit status {done.returncode}')
    return done.returncode
