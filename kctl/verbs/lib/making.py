"""Creates the objects that a command has made; shared by `create`, `run` and `expose`."""

import json
from collections.abc import Callable
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.blocking.jsonpath import compact_json
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags
from kctl.verbs.lib.session import Session
from kctl.verbs.lib.writing import Writer, patched

LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration'
SAVE_CONFIG = click.option('--save-config', is_flag=True, help='Record the object as `apply` does.')
OVERRIDES: Callable[[Any], Any] = flags.together(
    click.option('--overrides', default='', help='A patch for the new object, as JSON.'),
    click.option(
        '--override-type', default='merge', type=click.Choice(['json', 'merge', 'strategic']), help='Its type.'
    ),
)


def typed(session: Session, resource: Resource, name: str, fields: Obj) -> Obj:
    """A new object with its type and name. As with kubectl, it names a namespace only if a flag does."""
    namespace = {'namespace': session.flags.namespace} if resource.namespaced and session.flags.namespace else {}
    meta = {'name': name, **namespace, **fields.get('metadata', {})}
    return {'apiVersion': resource.api_version, 'kind': resource.kind, **fields, 'metadata': meta}


def overridden(obj: Obj, options: dict[str, Any]) -> Obj:
    """An object with the patch of --overrides. Raises CommandError."""
    if not options['overrides']:
        return obj
    try:
        patch = json.loads(options['overrides'])
    except ValueError as e:
        raise CommandError(f'--overrides is not JSON: {e}') from None
    if not isinstance(patch, list if options['override_type'] == 'json' else dict):
        raise CommandError(f'--overrides is no patch of the type {options["override_type"]}')
    return patched(obj, options['override_type'], patch)


def create(session: Session, writer: Writer, resource: Resource, obj: Obj, *, save_config: bool) -> Obj:
    """Create an object, and return it as stored. With `--dry-run=client` this needs no server and no kubeconfig."""
    obj = annotated(obj) if save_config else obj
    if writer.offline:
        return obj
    return writer.send('POST', resource.path(obj['metadata'].get('namespace') or session.namespace), obj)


def annotated(obj: Obj) -> Obj:
    """Return a copy of `obj` that holds its own JSON in kubectl's last-applied annotation."""
    meta = obj['metadata']
    given = meta.get('annotations') or {}
    notes = {k: v or '' for k, v in given.items() if k != LAST_APPLIED}  # kubectl reads a null as an empty text
    bare = {**obj, 'metadata': {**meta, 'annotations': notes}}
    text = compact_json(bare) + '\n'
    return {**bare, 'metadata': {**meta, 'annotations': {**notes, LAST_APPLIED: text}}}
