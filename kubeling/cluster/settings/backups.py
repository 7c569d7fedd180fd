"""Checks the settings of scheduled backups, and reads their passphrase."""

import os
from pathlib import Path

from kcore import cron, textfile
from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import Overrides


def check_if_given(layout: Layout, given: Overrides, env: Env) -> None:
    """Check the schedule if the command changes it. Raises ClusterError.

    A remembered schedule never stops a start, because its directory may be mounted later.
    """
    if any(name.startswith('backup_') for name in given.by_name):
        check(layout, env)


def check(layout: Layout, env: Env) -> None:
    """Refuse a schedule that cannot work, and create its directories. Raises ClusterError."""
    if not layout.settings.backup_schedule:
        return
    try:
        if cron.parse(layout.settings.backup_schedule).next(env.clock.wall()) is None:
            raise ValueError('that time never comes')
    except ValueError as e:
        raise ClusterError(f'--backup-schedule: {e}.') from None
    if not (layout.settings.backup_dir and layout.settings.backup_passphrase_file):
        raise ClusterError('--backup-schedule needs --backup-dir and --backup-passphrase-file.')
    if layout.settings.backup_keep < 1:
        raise ClusterError('--backup-keep must be at least 1.')
    if layout.settings.backup_copy_dir and os.path.realpath(layout.settings.backup_copy_dir) == os.path.realpath(
        layout.settings.backup_dir
    ):
        raise ClusterError('--backup-copy-dir must differ from --backup-dir.')
    passphrase_of(layout, env)
    for directory in filter(None, (layout.settings.backup_dir, layout.settings.backup_copy_dir)):
        try:
            env.disk.mkdir(Path(directory))
        except OSError as e:
            raise ClusterError(f'backups cannot be written to {directory}: {e.strerror}.') from None
        if not (os.path.isdir(directory) and os.access(directory, os.W_OK | os.X_OK)):
            raise ClusterError(f'backups cannot be written to {directory}: it is not a writable directory.')


def passphrase_of(layout: Layout, env: Env) -> str:
    """The passphrase of scheduled backups. Raises ClusterError."""
    try:
        found = env.disk.read(Path(layout.settings.backup_passphrase_file)).decode('utf-8-sig').strip()
    except OSError as e:
        raise ClusterError(f'--backup-passphrase-file: {e}.') from None
    except UnicodeDecodeError as e:
        raise ClusterError(f'{textfile.NotUtf8("--backup-passphrase-file", e.start)}.') from None
    if not found:
        raise ClusterError(f'--backup-passphrase-file: {layout.settings.backup_passphrase_file} is empty.')
    return found
