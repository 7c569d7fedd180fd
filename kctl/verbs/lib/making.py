"""Create objects and print the result; shared by `create`, `run` and `expose`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import click

from kctl.verbs.lib import manifests
from kctl.verbs.lib.errors import CliError, Refused
from kctl.verbs.lib.output import print_object
from kctl.verbs.lib.session import Session, say, warn

DRY_RUN = click.option('--dry-run', default='none', type=click.Choice(['none', 'server', 'client']))
PARAMS = {'fieldManager': 'kctl-create', 'fieldValidation': 'Strict'}


def create(
    session: Session, found: Iterable[manifests.Manifest], options: dict[str, Any], done: str = 'created'
) -> int:
    """Go on after an object that is refused; the exit code. An object without a source was made by the command."""
    code = 0
    for manifest in found:
        try:
            _create(session, manifest, options, done)
        except Refused as e:
            warn((manifests.while_('creating', manifest, e) if manifest.source else e).text())
            code = 1
        except CliError as e:
            warn(f'error: {e}')
            code = 1
    return code


def _create(session: Session, manifest: manifests.Manifest, options: dict[str, Any], done: str) -> None:
    known, obj = manifests.resolve(session, manifest)
    made = obj
    if options['dry_run'] != 'client':
        params = {**PARAMS, 'dryRun': 'All' if options['dry_run'] == 'server' else None}
        made = session.http.call('POST', known.resource.path(obj['metadata'].get('namespace')), params, obj)
    label = f'{known.label}/{made["metadata"].get("name", "")}'
    if options['output']:
        print_object(made, label, options['output'])
        return
    suffix = {'client': ' (dry run)', 'server': ' (server dry run)'}.get(options['dry_run'], '')
    say(f'{label} {done}{suffix}')
