"""`kctl patch`: change single fields."""

from pathlib import Path
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore import goyaml
from kctl.printers import without_managed_fields
from kctl.verbs.lib import flags, writing
from kctl.verbs.lib.session import Session, Verb, with_session
from kctl.verbs.lib.targets import fetch, objects
from kubeling.files import read_argument_file


@click.command('patch', cls=Verb)
@with_session
@flags.ARGS
@flags.FILES
@click.option('-p', '--patch', 'text', help='The patch, as JSON or YAML.')
@click.option('--patch-file', help='File with the patch.')
@click.option('--type', 'kind', default='strategic', help='strategic, merge or json.')
@click.option('--subresource', default='', help='Patch this subresource, such as status or scale.')
@writing.LOCAL
@writing.FIELD_MANAGER
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, text: str | None, patch_file: str | None, kind: str, **options: Any) -> None:
    """Patch an object: `patch deploy hello -p '{"spec":{"paused":true}}'`."""
    if text and patch_file:
        raise CommandError('cannot specify --patch and --patch-file together')
    if not (text or patch_file):
        raise CommandError('must specify --patch or --patch-file containing the contents of the patch')
    if kind not in ('json', 'merge', 'strategic'):
        raise CommandError(f'--type must be one of [json merge strategic], not "{kind}"')
    patch = _parse(text or read_argument_file(Path(patch_file or '')), patch_file or '--patch')
    below = options['subresource']
    writer = writing.Writer(session, options, 'kctl-patch')
    for target, manifest in objects(session, options, read=False):
        with session.going_on():
            before = manifest if options['local'] else fetch(session, target, below)
            after = writer.patch(target.path + (f'/{below}' if below else ''), kind, patch, before)
            same = without_managed_fields(before) == without_managed_fields(after)
            writer.report(after, 'patched (no change)' if same else 'patched')


def _parse(text: str | bytes, source: str) -> Any:
    try:
        patch = goyaml.load(text)
    except goyaml.ERRORS as e:
        raise CommandError(f'unable to parse the patch: {goyaml.complaint(e, source)}') from None
    if not isinstance(patch, dict | list):
        raise CommandError('unable to parse the patch: an object or a list is expected')
    return patch
