"""The passphrase of a backup, from a file, the environment or a prompt."""

import os
import sys
from pathlib import Path

import click

from kcore.env import Env
from kctl.verbs.lib.machines import secret_from
from kubeling.cluster.errors import ClusterError

VARIABLE = 'KUBELING_BACKUP_PASSPHRASE'
PASSPHRASE_FILE = click.option(
    '--passphrase-file',
    type=click.Path(dir_okay=False, allow_dash=True, path_type=Path),
    help=f'File with the passphrase; - for standard input. Default: ${VARIABLE}, else a prompt.',
)


def passphrase(file: Path | None, env: Env, *, new: bool) -> str:
    """Read the passphrase of a backup. Raises ClusterError."""
    if file is not None:
        found = secret_from(file, '--passphrase-file', 'Passphrase', env)
    elif not (found := os.environ.get(VARIABLE, '')) and sys.stdin.isatty():
        found = click.prompt('Passphrase', hide_input=True, confirmation_prompt=new, err=True)
    found = found.removeprefix('\ufeff').strip()
    if not found:
        raise ClusterError(f'a backup needs a passphrase; give --passphrase-file or set {VARIABLE}.')
    return found
