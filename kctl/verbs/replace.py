"""`kctl replace -f`: put each manifest in the place of its object, or with `--force` delete that and create it anew.

Source: kubectl pkg/cmd/replace, and cli-runtime pkg/resource/helper.go.

Irreversible: `--force` deletes by name, once every manifest was read and its kind is served.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote

import click

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.meta.objects import Obj
from kctl.verbs import delete
from kctl.verbs.lib import flags, writing
from kctl.verbs.lib.making import LAST_APPLIED, SAVE_CONFIG, annotated
from kctl.verbs.lib.session import Session, Verb, say, with_session
from kctl.verbs.lib.targets import Target, objects
from kubeling.files import read_argument_file, read_input
from kubeling.text.durations import parse_seconds

NAME_FREE_S = 300.0
"""Without --timeout: how long --force waits for a name that another object has taken after the deletion."""


@click.command('replace', cls=Verb)
@with_session
@flags.ARGS
@flags.FILES
@flags.KUSTOMIZE
@click.option('--force', is_flag=True, help='Delete the objects, and create them anew.')
@click.option('--grace-period', type=int, default=-1, help='With --force: the seconds in which a pod must end.')
@delete.CASCADE
@click.option('--timeout', default='0s', help='With --force: how long to wait for the deletion; 0: no limit.')
@click.option('--raw', default='', help='Send the one file unchanged to this path of the server.')
@flags.without_effect(switches=('--wait',))  # --force cannot create an object before its name is free
@SAVE_CONFIG
@writing.FIELD_MANAGER
@writing.VALIDATE
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, **options: Any) -> None:
    """Replace whole objects with manifests: `replace -f app.yaml`, `replace --force -f pod.yaml`."""
    writer = writing.Writer(session, options, 'kctl-replace')
    policy = delete.propagation_policy(options['cascade'])
    _check_flags(options)
    if options['raw']:
        _put_raw(session, options)
        return
    args = options['args'] if options['force'] else ()  # otherwise kubectl ignores them
    found = objects(session, {**options, 'args': args}, read=False)
    wanted = [(target, _recorded(obj, always=options['save_config'])) for target, obj in found]
    if not options['force']:
        for target, obj in wanted:
            with session.going_on(target.doing('replacing')):
                versioned = obj if writer.offline else _with_version(session, target, obj)
                writer.report(writer.send('PUT', target.path, versioned), 'replaced')
    elif not session.failures:  # nothing is deleted for a manifest that can be used only in part
        _recreate(session, writer, wanted, policy, options)


def _check_flags(options: dict[str, Any]) -> None:
    if not options['files']:
        raise CommandError('must specify one of -f and -k')
    if options['grace_period'] >= 0 and not options['force']:
        raise CommandError('--grace-period must have --force specified')
    if parse_seconds(options['timeout']) and not options['force']:
        raise CommandError('--timeout must have --force specified')
    if options['force'] and options['dry_run'] != 'none':
        raise CommandError('--dry-run can not be used when --force is set')


def _put_raw(session: Session, options: dict[str, Any]) -> None:
    name, *others = options['files']
    if others:
        raise CommandError('--raw can only use a single local file or stdin')
    if name.startswith(('http://', 'https://')):
        raise CommandError('--raw cannot read from a url')
    for flag in ('recursive', 'output'):
        if options[flag]:
            raise CommandError(f'--raw and --{flag} are mutually exclusive')
    if options['dry_run'] != 'none':  # kubectl would make the change
        raise CommandError('--raw and --dry-run are mutually exclusive')
    path, _, query = options['raw'].partition('?')
    if not path.startswith('/'):
        raise CommandError('--raw must be a valid URL path')
    body = read_input() if name == '-' else read_argument_file(Path(name))
    click.echo(session.http.raw('PUT', unquote(path), parse_qs(query), body), nl=False)


def _recorded(obj: Obj, *, always: bool) -> Obj:
    """The manifest with the annotation of `apply`, if that is asked for or the manifest has an older one."""
    return annotated(obj) if always or (obj['metadata'].get('annotations') or {}).get(LAST_APPLIED) else obj


def _with_version(session: Session, target: Target, obj: Obj) -> Obj:
    """The manifest with its own resourceVersion, or else with that of the live object, since many kinds need one."""
    if not obj['metadata'].get('resourceVersion'):
        with suppress(ApiError):  # the write gets the same refusal, unless only reading is forbidden
            version = session.http.get(target.path)['metadata'].get('resourceVersion')
            return {**obj, 'metadata': {**obj['metadata'], 'resourceVersion': version}}
    return obj


def _recreate(
    session: Session, writer: writing.Writer, wanted: Sequence[tuple[Target, Obj]], policy: str, options: dict[str, Any]
) -> None:
    """Delete the objects, and create them anew. A failure with one of them does not leave the others deleted."""
    if not wanted:
        say('No resources found')
        raise CommandError('no objects passed to replace')
    body: Obj = {'kind': 'DeleteOptions', 'apiVersion': 'v1', 'propagationPolicy': policy}
    if options['grace_period'] >= 0:
        body['gracePeriodSeconds'] = max(1, options['grace_period'])  # zero would leave the process behind
    deleted: list[tuple[Target, Obj, str]] = []
    for target, obj in wanted:
        with session.going_on(target.doing('deleting')):
            uid = ''
            try:
                uid = delete.uid_in(session.http.call('DELETE', target.path, None, body))
                say(delete.sentence(target, {**options, 'force': False}))
            except ApiError as e:
                if e.code != 404:
                    raise
            deleted.append((target, obj, uid))
    timeout_s = parse_seconds(options['timeout'])
    for target, obj, uid in deleted:
        with session.going_on():
            if uid:
                delete.await_gone(session, [(target, uid)], timeout_s)
            delete.await_gone(session, [(target, '')], timeout_s or NAME_FREE_S)
            meta = {key: value for key, value in obj['metadata'].items() if key != 'resourceVersion'}
            collection = target.known.resource.path(target.namespace)
            writer.report(writer.send('POST', collection, {**obj, 'metadata': meta}), 'replaced')
