"""`kctl apply -f`: make the objects be as the manifests say.

As with kubectl, plain `apply` keeps what was applied last in an annotation of the object and patches the difference, so
that both tools can be used on the same objects; `--server-side` leaves the work, and the ownership of fields, to the
server.
"""

import json
from collections.abc import Callable
from functools import reduce
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags, threeway, writing
from kctl.verbs.lib.making import LAST_APPLIED, annotated
from kctl.verbs.lib.session import Session, Verb, warn, with_session
from kctl.verbs.lib.targets import Target, objects
from kctl.verbs.lib.writing import Writer

MANAGER, SERVER_SIDE_MANAGER = 'kubectl-client-side-apply', 'kubectl'
"""The field managers of `apply`. They are kubectl's, so that both tools count as one manager."""
ATTEMPTS = 5
"""Most attempts of a patch that conflicts with another writer."""
SERVER_SIDE: Callable[[Any], Any] = flags.together(
    click.option('--server-side', is_flag=True, help='Let the server merge and record who owns which field.'),
    click.option('--force-conflicts', is_flag=True, help='With --server-side: take over fields that others own.'),
)


@click.command('apply', cls=Verb)
@with_session
@flags.FILES
@flags.KUSTOMIZE
@flags.SELECTOR
@SERVER_SIDE
@flags.without_effect('--timeout', switches=('--wait',))  # they concern only --force and --prune
@writing.FIELD_MANAGER
@writing.VALIDATE
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, **options: Any) -> None:
    """Apply manifests from files, directories or standard input."""
    if not options['files']:
        raise CommandError('must specify one of -f and -k')
    if options['force_conflicts'] and not options['server_side']:
        raise CommandError('--force-conflicts only works with --server-side')
    writer = Writer(session, options, MANAGER)
    if options['server_side'] and writer.offline:
        raise CommandError("--dry-run=client doesn't work with --server-side (did you mean --dry-run=server instead?)")
    found = objects(session, options, read=False)
    applied = []
    if not found and not session.failures:
        raise CommandError('no objects passed to apply')
    for target, obj in found:
        with session.going_on(target.doing('applying')):
            if options['server_side']:
                done = 'serverside-applied'
                after = _server_side(session, options, target, obj)
            else:
                done, after = _client_side(session, writer, target, annotated(obj))
            if writer.format.name in ('', 'name') or len(found) == 1:
                writer.report(after, done)
            else:
                applied.append(after)
    if applied:
        writer.format.print_list(applied, metadata={})


def _server_side(session: Session, options: dict[str, Any], target: Target, obj: Obj) -> Obj:
    """Apply server-side, taking over the fields of plain `apply`.

    Otherwise they would stay when the manifest drops them.

    Source: kubectl pkg/cmd/apply/apply.go (migrateToSSAIfNecessary), client-go util/csaupgrade.
    """
    manager = options['field_manager'] or SERVER_SIDE_MANAGER
    force = str(options['force_conflicts']).lower()
    writer = Writer(session, options, manager)
    try:
        after = writer.patch(target.path, 'apply', obj, {}, force=force)
    except ApiError as e:
        if e.reason != 'Conflict':
            raise
        raise CommandError(
            f'{e}\nDrop these fields from the manifest, or take them over with --force-conflicts.'
        ) from e
    if options['dry_run'] != 'none' or not (earlier := _recorders(after, 'Update')):
        return after
    if manager == SERVER_SIDE_MANAGER and not _recorders(after, 'Apply'):  # the annotation outlives the change
        meta = {key: value for key, value in after['metadata'].items() if key in ('name', 'namespace')}
        meta['annotations'] = {LAST_APPLIED: after['metadata']['annotations'][LAST_APPLIED]}
        note = {'apiVersion': obj['apiVersion'], 'kind': obj['kind'], 'metadata': meta}
        after = writer.patch(target.path, 'apply', note, {}, fieldManager='kubectl-last-applied')
    values = {
        'managedFields': _merged(after, earlier, manager),
        'resourceVersion': after['metadata']['resourceVersion'],
    }
    change = [{'op': 'replace', 'path': f'/metadata/{field}', 'value': value} for field, value in values.items()]
    writer.patch(target.path, 'json', change, {})
    return writer.patch(target.path, 'apply', obj, {}, force=force)


def _recorders(obj: Obj, operation: str) -> list[Obj]:
    """The entries of managedFields that own the annotation of plain `apply`."""
    return [
        entry
        for entry in obj['metadata'].get('managedFields') or ()
        if entry['operation'] == operation
        and f'f:{LAST_APPLIED}' in entry['fieldsV1'].get('f:metadata', {}).get('f:annotations', {})
    ]


def _merged(obj: Obj, earlier: list[Obj], manager: str) -> list[Obj]:
    """Return the object's managedFields, with the `earlier` entries merged into the Apply entry of `manager`."""
    from kcore.meta.fieldsets import union  # noqa: PLC0415 — once in the life of an object

    kept = [entry for entry in obj['metadata']['managedFields'] if entry not in earlier]
    for entry in kept:
        if (entry['manager'], entry['operation'], entry.get('subresource')) == (manager, 'Apply', None):
            same_version = (old['fieldsV1'] for old in earlier if old['apiVersion'] == entry['apiVersion'])
            entry['fieldsV1'] = reduce(union, same_version, entry['fieldsV1'])
    return kept


def _client_side(session: Session, writer: Writer, target: Target, wanted: Obj) -> tuple[str, Obj]:
    """Apply client-side, and return what was done and the object. A patch that conflicts is computed anew."""
    resource = target.known.resource
    for attempt in range(ATTEMPTS):
        try:
            live = session.http.get(target.path)
        except ApiError as e:
            if e.code != 404:
                raise
            try:
                return 'created', writer.send('POST', resource.path(target.namespace), threeway.without_nulls(wanted))
            except ApiError as refusal:
                refusal.add_note(target.doing('creating'))
                raise
        if not (attempt or writer.offline) and LAST_APPLIED not in (live['metadata'].get('annotations') or {}):
            warn(f'Warning: {target.label} was not made by `apply`, so this time no field is removed from it.')
        kind, change = difference(wanted, live)
        try:
            return ('configured', writer.patch(target.path, kind, change, live)) if change else ('unchanged', live)
        except ApiError as e:
            if e.reason != 'Conflict' or attempt == ATTEMPTS - 1:
                raise
    raise AssertionError('the last attempt returns or raises')


def difference(wanted: Obj, live: Obj) -> tuple[str, Obj]:
    """Return the patch type and the patch for `apply`.

    The patch is empty if neither the object nor its last-applied annotation changes.
    """
    recorded = (live['metadata'].get('annotations') or {}).get(LAST_APPLIED)
    try:
        last = json.loads(recorded) if recorded else {}
    except ValueError:
        last = {}
    # The annotation itself would always differ from the one inside `last`, which has none.
    last.get('metadata', {}).get('annotations', {}).pop(LAST_APPLIED, None)
    return threeway.for_kind(last, wanted, live)
