"""The options of `kctl server` and `kctl cluster up` that schedule backups."""

from __future__ import annotations

import os
from pathlib import Path

import click

from kcore import cron
from kcore.env import Env
from kubeling.cluster.settings.images import Command
from kubeling.cluster.settings.layout import ClusterError, Layout

BOM = '\ufeff'


def backup_options(command: Command) -> Command:
    """Adds the fields `backup_*` of `Layout`. Each is None if it is not given."""
    options = (
        click.option('--backup-schedule', metavar='CRON', help='When to back up, in UTC: "0 3 * * *", "@every 6h".'),
        click.option('--backup-dir', metavar='DIR', callback=_absolute, help='Where scheduled backups are written.'),
        click.option(
            '--backup-passphrase-file',
            metavar='FILE',
            callback=_absolute,
            help='File with the passphrase of scheduled backups.',
        ),
        click.option(
            '--backup-keep', type=click.IntRange(1), metavar='N', help='How many scheduled backups are kept (7).'
        ),
        click.option(
            '--backup-copy-dir', metavar='DIR', callback=_absolute, help='A second directory for scheduled backups.'
        ),
        click.option('--backup-command', metavar='COMMAND', help='Shell command that copies a complete backup, "$1".'),
    )
    for option in reversed(options):
        command = option(command)
    return command


def _absolute(_context: click.Context, _option: click.Parameter, path: str | None) -> str | None:
    return path and os.path.abspath(os.path.expanduser(path))


def check(layout: Layout, env: Env) -> None:
    """Refuse a schedule that cannot work, and create its directories. Raises ClusterError."""
    if not layout.backup_schedule:
        return
    try:
        if cron.parse(layout.backup_schedule).next(env.clock.wall()) is None:
            raise ValueError('that time never comes')
    except ValueError as e:
        raise ClusterError(f'--backup-schedule: {e}.') from None
    if not (layout.backup_dir and layout.backup_passphrase_file):
        raise ClusterError('--backup-schedule needs --backup-dir and --backup-passphrase-file.')
    if layout.backup_keep < 1:
        raise ClusterError('--backup-keep must be at least 1.')
    if layout.backup_copy_dir and os.path.realpath(layout.backup_copy_dir) == os.path.realpath(layout.backup_dir):
        raise ClusterError('--backup-copy-dir must differ from --backup-dir.')
    passphrase_of(layout, env)
    for directory in filter(None, (layout.backup_dir, layout.backup_copy_dir)):
        try:
            env.disk.mkdir(Path(directory))
        except OSError as e:
            raise ClusterError(f'backups cannot be written to {directory}: {e.strerror}.') from None
        if not (os.path.isdir(directory) and os.access(directory, os.W_OK | os.X_OK)):
            raise ClusterError(f'backups cannot be written to {directory}: it is not a writable directory.')


def passphrase_of(layout: Layout, env: Env) -> str:
    """The passphrase of scheduled backups. Raises ClusterError."""
    try:
        found = env.disk.read(Path(layout.backup_passphrase_file)).decode().removeprefix(BOM).strip()
    except (OSError, UnicodeDecodeError) as e:
        raise ClusterError(f'--backup-passphrase-file: {e}.') from None
    if not found:
        raise ClusterError(f'--backup-passphrase-file: {layout.backup_passphrase_file} is empty.')
    return found
