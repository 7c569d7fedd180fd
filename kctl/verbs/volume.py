"""`kctl volume`: list the data of claims and snapshots, save and restore them, and remove retained ones."""

from contextlib import closing, suppress
from pathlib import Path

import click

from kclient.blocking.errors import CommandError, Unreachable
from kclient.errors import ApiError
from kcore import imports
from kcore.columns import aligned
from kcore.contracts.localvolumes import DRIVER, LOCALVOLUMES, SNAPSHOTCONTENTS, claim_key, directory_of, format_size
from kcore.env import Env
from kcore.meta.gvk import PERSISTENTVOLUMES
from kcore.meta.objects import Obj, annotations_of, get_path, name_of, status_of
from kctl.verbs.lib.clusters import NOT_EMPTY, one_line_errors
from kctl.verbs.lib.passphrases import PASSPHRASE_FILE, passphrase
from kctl.verbs.lib.session import GlobalFlags, Session, Verb, say, warn, with_session
from kctl.verbs.lib.suggestions import SuggestingGroup

MARK = 'storageclass.kubernetes.io/is-default-class'
HEADER = ['NAME', 'FOR', 'STATUS', 'SIZE', 'USED', 'ENFORCED', 'NODE', 'PATH']


@click.group('volume', cls=SuggestingGroup)
def command() -> None:
    """Manage the data of claims and snapshots: `volume ls`, `save`, `restore` and `rm`."""


@command.command('ls', cls=Verb)
@with_session
@click.option('--no-headers', is_flag=True, help='Print no header line.')
def ls(session: Session, no_headers: bool) -> None:
    """List the volumes and snapshots of all namespaces, with their nodes and directories."""
    volumes = {name_of(v): v for v in _list(session, PERSISTENTVOLUMES.path())}
    ours = {name_of(v): v for v in _list(session, LOCALVOLUMES.path()) if not v['spec'].get('recycle')}
    held = _snapshot_handles(session)
    rows = [_row(local, volumes.get(name), name in held) for name, local in ours.items()]
    rows += [_hand_made_row(volume) for name, volume in volumes.items() if name not in ours]
    rows.sort(key=lambda row: row[1])
    if rows:
        say(aligned(rows if no_headers else [HEADER, *rows]))
    else:
        warn('No volumes found')
    for name, local in ours.items():
        error = status_of(local).get('error')
        if error:
            warn(f'{name}: {error}')
    hint = default_class_hint(session)
    if hint:
        warn(hint)


@command.command('rm', cls=Verb)
@with_session
@click.argument('name', type=NOT_EMPTY)
def rm(session: Session, name: str) -> None:
    """Delete the data of a volume or snapshot whose status is Retained."""
    local = session.http.get(LOCALVOLUMES.path(name=name))
    for volume in _list(session, PERSISTENTVOLUMES.path()):
        if name == name_of(volume) or name in directory_of(volume).split('/'):
            raise CommandError(f'PersistentVolume {name_of(volume)} uses these data; delete it first')
    if local['spec'].get('snapshot'):
        session.http.get(SNAPSHOTCONTENTS.path())  # fails if they are not served, and one of them may need these data
    status = _status(local, None, name in _snapshot_handles(session))
    if status not in ('Retained', 'Deleting'):
        raise CommandError(f'{name} belongs to {local["spec"].get("owner")}: its status is {status}, not Retained')
    session.http.call(
        'PATCH',
        LOCALVOLUMES.path(name=name),
        body={'metadata': {'resourceVersion': local['metadata']['resourceVersion']}, 'spec': {'deleted': True}},
        headers={'Content-Type': 'application/merge-patch+json'},
    )
    say(f'{name} is being deleted')


@command.command('save', cls=Verb)
@with_session
@click.argument('name', type=NOT_EMPTY)
@click.argument('file', type=NOT_EMPTY)
@PASSPHRASE_FILE
@one_line_errors
def save(session: Session, name: str, file: str, passphrase_file: Path | None) -> None:
    """Write the data of a claim, snapshot or volume to an encrypted FILE."""
    with imports.quickly():
        from kubeling.cluster.archives.backup import single, volumes  # noqa: PLC0415

    env = Env.real()
    fleet = volumes.Fleet(session.http)
    volume = single.find(fleet, name, session.namespace)
    single.save(fleet, volume, Path(file), passphrase(passphrase_file, env, new=True), env)
    say(f'{volume} is saved in {file}.')


@command.command('restore', cls=Verb)
@with_session
@click.argument('name', type=NOT_EMPTY)
@click.argument('file', type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option('--from', 'source', type=NOT_EMPTY, metavar='NAME', help='Another volume or NAMESPACE/CLAIM of FILE.')
@PASSPHRASE_FILE
@one_line_errors
def restore(session: Session, name: str, file: Path, source: str | None, passphrase_file: Path | None) -> None:
    """Replace the data of an unused claim from a FILE of `volume save` or `kctl backup`. The old data are kept."""
    with imports.quickly():
        from kubeling.cluster.archives.backup import single, volumes  # noqa: PLC0415

    fleet = volumes.Fleet(session.http)
    volume = single.find(fleet, name, session.namespace)
    secret = passphrase(passphrase_file, Env.real(), new=False)
    notes = single.restore(session.http, fleet, volume, file, secret, source=source or '')
    say('\n'.join([f'{volume} is restored.', *notes]))


def hint_at_start(kubeconfig: Path) -> str:
    """Return the advice about a missing default StorageClass for a cluster that has just started.

    Empty if its API does not answer, which is no reason for a start to fail.
    """
    with closing(Session(GlobalFlags(str(kubeconfig)))) as session, suppress(ApiError, Unreachable):
        return default_class_hint(session)
    return ''


def default_class_hint(session: Session) -> str:
    """How to make the built-in class the default, if the cluster has none."""
    classes = _list(session, '/apis/storage.k8s.io/v1/storageclasses')
    unmarked = [name_of(s) for s in classes if s['provisioner'] == DRIVER and MARK not in annotations_of(s)]
    if not unmarked or any(annotations_of(s).get(MARK) == 'true' for s in classes):
        return ''
    return (
        'No StorageClass is the default, so claims without a class bind only to hand-made volumes. '
        f'To have volumes created for them:\n  kctl annotate storageclass {unmarked[0]} {MARK}=true'
    )


def _list(session: Session, path: str) -> list[Obj]:
    try:
        return session.http.get(path).get('items') or []
    except ApiError as e:
        if e.code != 404:  # its add-on is disabled
            raise
        return []


def _snapshot_handles(session: Session) -> set[str]:
    return {get_path(content, 'status.snapshotHandle') for content in _list(session, SNAPSHOTCONTENTS.path())}


def _status(local: Obj, volume: Obj | None, has_content: bool) -> str:
    if local['spec'].get('deleted'):
        return 'Deleting'
    if volume is not None:
        return str(status_of(volume).get('phase'))
    if local['spec'].get('new'):
        return 'Creating'
    return 'Snapshot' if has_content else 'Retained'


def _row(local: Obj, volume: Obj | None, has_content: bool) -> list[str]:
    spec = local['spec']
    status = status_of(local)
    return [
        name_of(local),
        (claim_key(volume) if volume else spec.get('owner')) or '-',
        _status(local, volume, has_content),
        format_size(spec['size']),
        format_size(status['used']) if 'used' in status else '-',
        'yes' if status.get('enforced') else 'no',
        _nodes(volume or {}) or spec['nodeName'] or '-',
        status.get('path', '-'),
    ]


def _hand_made_row(volume: Obj) -> list[str]:
    phase = get_path(volume, 'status.phase')
    size = get_path(volume, 'spec.capacity.storage')
    return [
        name_of(volume),
        claim_key(volume) or '-',
        phase,
        size,
        '-',
        '-',
        _nodes(volume) or '-',
        directory_of(volume) or '-',
    ]


def _nodes(volume: Obj) -> str:
    terms = get_path(volume, 'spec.nodeAffinity.required.nodeSelectorTerms') or ()
    rules = (rule for term in terms for rule in term.get('matchExpressions') or ())
    return ','.join(
        n for r in rules if (r['key'], r['operator']) == ('kubernetes.io/hostname', 'In') for n in r['values']
    )
