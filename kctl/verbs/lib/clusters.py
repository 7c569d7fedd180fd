"""What the verbs of `kctl cluster` share: the data directory, errors of one line, and words of other tools."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Any

import click

from kcore import imports, log
from kcore.env import Env
from kcore.tasks import causes
from kctl.local.images import Command
from kctl.local.layout import ClusterError, Layout

AGENT_DATA = Path('.kubeling-agent')


def data_dir_option(default: Path | Callable[[], Path]) -> Callable[[Command], Command]:
    return click.option(
        '--data-dir',
        type=click.Path(file_okay=False, path_type=Path),
        default=default,
        help='Where the cluster keeps its data, certificates and logs.  [default: .kubeling]',
    )


def _usual_data() -> Path:
    usual = Path('.kubeling')
    return AGENT_DATA if (AGENT_DATA / 'cluster.json').exists() and not (usual / 'cluster.json').exists() else usual


DATA_DIR = data_dir_option(_usual_data)
ALSO = {'create': 'up', 'start': 'up', 'stop': 'down', 'ls': 'list', 'remove': 'delete', 'rm': 'delete'}
"""What kind, k3d and minikube call the same."""


class Verbs(click.Group):
    """Also hears the words of other tools."""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return super().get_command(ctx, ALSO.get(cmd_name, cmd_name))


def one_line_errors(command: Callable[..., None]) -> Callable[..., None]:
    """An expected error is one sentence on standard error and exit code 1."""

    @wraps(command)
    def guarded(*args: Any, **kwargs: Any) -> None:
        log.setup('kctl', level='warning', final=False)
        try:
            command(*args, **kwargs)
        except Exception as e:
            if not (text := _sentence(causes(e)[0])):
                raise
            print(f'kubeling: {text}', file=sys.stderr)
            raise SystemExit(1) from None

    return guarded


def _sentence(e: BaseException) -> str:
    with imports.quickly():
        from kapi.storage.base import StorageError  # noqa: PLC0415
        from kclient.errors import ClientError  # noqa: PLC0415
        from knode.discovery import JoinError  # noqa: PLC0415
        from kstore.errors import StoreError  # noqa: PLC0415
        from kstore.raft.errors import LogCorrupt  # noqa: PLC0415

    if isinstance(e, OSError) and e.strerror and not isinstance(e, BrokenPipeError):
        return f'{e.filename}: {e.strerror}.' if e.filename else f'{e.strerror}.'
    return (
        str(e) if isinstance(e, ClusterError | ClientError | JoinError | StoreError | StorageError | LogCorrupt) else ''
    )


def loaded(data_dir: Path, env: Env) -> Layout:
    """The cluster of a directory, whether it runs or not. Raises ClusterError that names those that run elsewhere."""
    layout = Layout.load(data_dir.resolve(), env)
    if layout is None:
        raise ClusterError(f'there is no cluster in {data_dir}{elsewhere(env)}.')
    return layout


def elsewhere(env: Env) -> str:
    """` (…)` with the directories of the clusters that run."""
    from kctl.local import clusters  # noqa: PLC0415

    found = sorted({str(one.data) for one in clusters.everywhere(env)})
    if not found:
        return '; `kctl cluster up` starts one'
    return f'; name its directory with --data-dir: {", ".join(found)}'
