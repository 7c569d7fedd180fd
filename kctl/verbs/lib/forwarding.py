"""Forwards a command line to the container of a cluster with `--in docker` or `--in podman`."""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NoReturn

import click

from kcore import imports
from kcore.env import Env
from kctl.verbs.lib.session import COMMAND_LINE_KEY, warn
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import CONTAINER_FILE, CONTAINER_VARIABLE


def data_inside() -> Path | None:
    """In a forwarded command: the data directory, which was chosen outside."""
    named = os.environ.get(CONTAINER_VARIABLE)
    return Path(named) if named else None


def has_container(data_dir: Path) -> bool:
    return os.path.exists(data_dir / CONTAINER_FILE)


def named_files() -> list[Path]:
    """The files among the parameters of the running command."""
    parameters = click.get_current_context().params
    paths = [value for name, value in parameters.items() if isinstance(value, Path) and name != 'data_dir']
    return [path for path in paths if path != Path('-')]


def forward(data_dir: Path, files: Sequence[str | Path], variables: Iterable[str] = ()) -> NoReturn:
    """Run this command line beside the directory's cluster, and exit with its code. Raises ClusterError, OSError."""
    with imports.quickly():
        from kubeling.cluster.container import commands, record  # noqa: PLC0415

    env = Env.real()
    container = record.load(data_dir.resolve(), env)
    if container is None:
        raise ClusterError(f'the cluster in {data_dir} has been deleted.')
    command = ['kctl', *click.get_current_context().meta[COMMAND_LINE_KEY]]
    raise SystemExit(commands.run(container, command, env, warn, files=files, variables=variables))
