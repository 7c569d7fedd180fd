"""One scheduled backup: write it, copy it, and delete the old ones.

Irreversible: an old backup is deleted once the new one was read back, and enough later ones are as complete and are
present with their id. A volume that is missing, torn or unlisted makes a backup incomplete. With a damaged journal
nothing is deleted.
"""

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import structlog

from kcore.env import Env
from kstore.errors import StoreError
from kubeling.cluster.archives.backup.file import drafted, identity
from kubeling.cluster.archives.backup.save import default_name, save
from kubeling.cluster.directory import backup_journal
from kubeling.cluster.directory.backup_journal import Journal, Made
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.backups import passphrase_of
from kubeling.cluster.settings.layout import Layout

log = structlog.get_logger('kctl.backup')

COMMAND_S = 6 * 3600.0
"""The time limit of the backup command. One that hangs must not prevent all later backups."""


def run(layout: Layout, env: Env, attempted: str) -> None:
    """Make one scheduled backup.

    attempted: the time of the last attempt as the supervisor saw it. If that has changed, another one was quicker.
    """
    with backup_journal.run_lock(layout):
        with backup_journal.changed(layout, env) as entries:
            if entries.attempted != attempted:
                return
            entries.attempted = env.clock.wall().isoformat()
            entries.running = True
        errors: list[str] = []
        with _noting(errors):
            _back_up(layout, env, errors)
        for error in errors:
            log.error('backup failed', err=error)
        with backup_journal.changed(layout, env) as entries:
            more = f'; {len(errors) - 1} more errors are in {layout.log("backup")}' if errors[1:] else ''
            entries.running = False
            entries.error = errors[0].rstrip('.') + more if errors else ''


@contextlib.contextmanager
def _noting(errors: list[str]) -> Iterator[None]:
    try:
        yield
    except (ClusterError, StoreError, OSError) as e:
        errors.append(str(e))


def _back_up(layout: Layout, env: Env, errors: list[str]) -> None:
    passphrase = passphrase_of(layout, env)
    file = Path(layout.settings.backup_dir, default_name(layout, env))
    saved = save(layout, file, passphrase, env)
    log.info('backup written', file=str(file), volumes=saved.volumes, notes=saved.notes, images=saved.images)
    errors += saved.missing
    with _noting(errors):
        _rotate(layout, file, env, complete=not saved.missing)
    if layout.settings.backup_copy_dir:
        with _noting(errors):
            copy = Path(layout.settings.backup_copy_dir, file.name)
            with file.open('rb') as source, drafted(copy, passphrase, env) as target:
                shutil.copyfileobj(source, target)
            _rotate(layout, copy, env, complete=not saved.missing)
    if (
        layout.settings.backup_command and saved.missing
    ):  # the command may overwrite or rotate its copies of complete backups
        errors[0] = f'it is incomplete, so --backup-command was not run. {errors[0]}'
    elif layout.settings.backup_command:
        _run_command(layout.settings.backup_command, file)


def _rotate(layout: Layout, file: Path, env: Env, *, complete: bool) -> None:
    """Record a verified backup, and delete those of its directory that it makes superfluous."""
    with backup_journal.changed(layout, env) as entries:
        entries.made.append(Made(path=str(file), id=identity(file), complete=complete))
        if complete and file.parent == Path(layout.settings.backup_dir):
            entries.succeed(file, env)
    beside = [made for made in Journal.load(layout, env).made if Path(made['path']).parent == file.parent]
    present = [made for made in beside if _is_present(made)]
    old = superfluous(present, layout.settings.backup_keep)
    for made in old:
        env.disk.remove(Path(made['path']))
        log.info('old backup deleted', file=made['path'])
    forgotten = {(made['path'], made['id']) for made in (*old, *(m for m in beside if m not in present))}
    with backup_journal.changed(layout, env) as entries:
        entries.made = [made for made in entries.made if (made['path'], made['id']) not in forgotten]


def _is_present(made: Made) -> bool:
    try:
        return identity(Path(made['path'])) == made['id']
    except FileNotFoundError:
        return False


def superfluous(backups: Sequence[Made], keep: int) -> list[Made]:
    """The backups to delete: those with `keep` later ones that are at least as complete.

    So a down machine's volumes stay.
    """
    found = []
    later = 0
    later_complete = 0
    for made in reversed(backups):
        if (later_complete if made['complete'] else later) >= keep:
            found.append(made)
        later = later + 1
        later_complete = later_complete + made['complete']
    return found


def _run_command(command: str, file: Path) -> None:
    """Run the user's command for a new backup, with its output in the log. Raises ClusterError, OSError."""
    with subprocess.Popen(['/bin/sh', '-c', command, 'sh', file], start_new_session=True) as child:  # noqa: S603
        try:
            code = child.wait(COMMAND_S)
            if code:
                raise ClusterError(f'{file} was written, but --backup-command ended with status {code}.')
        except subprocess.TimeoutExpired:
            raise ClusterError(f'{file} was written, but --backup-command took over {COMMAND_S:g} s.') from None
        finally:
            if child.returncode is None:
                os.killpg(child.pid, signal.SIGKILL)
