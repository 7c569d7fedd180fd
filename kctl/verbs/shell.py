"""`kctl shell [-- COMMAND]`: run a program of this machine inside the network of a private cluster."""

import os
import signal
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import NoReturn

import click

from kcore import imports
from kcore.env import Env
from kctl.verbs.cluster_run import NOT_EXECUTABLE, NOT_FOUND, fail
from kctl.verbs.lib.clusters import OUTER_SHOWN_DATA_DIR, loaded, one_line_errors
from kctl.verbs.lib.forwarding import has_container
from kubeling.cluster.errors import ClusterError


@click.command('shell', context_settings={'allow_interspersed_args': False})
@OUTER_SHOWN_DATA_DIR
@click.option('--node', help='The node whose address the program has. Default: the first of this machine.')
@click.argument('program', nargs=-1, metavar='[COMMAND]...')
@one_line_errors
def command(data_dir: Path, node: str | None, program: tuple[str, ...]) -> None:
    """Run COMMAND, or your shell, inside the cluster's private network.

    It runs as you and with your files, reaches pods and Services, and resolves their names. Its exit code is passed
    on. Example: kctl shell -- curl http://web
    """
    if sys.platform != 'linux' or has_container(data_dir):
        raise ClusterError('`kctl shell` needs nodes on this machine; `kctl port-forward` and `kctl exec` reach a pod.')
    with imports.quickly():
        from kubeling.cluster.access import shell  # noqa: PLC0415

    env = Env.real()
    layout = loaded(data_dir, env)

    def execute(variables: Mapping[str, str]) -> NoReturn:
        if not program and sys.stdin.isatty():
            greeting = f'This shell is inside the network of {layout.context}; `exit` leaves it.'
            print(greeting, file=sys.stderr, flush=True)
        _execute(program or (os.environ.get('SHELL') or '/bin/sh',), variables)

    raise SystemExit(shell.run(layout, node, execute, env))


def _execute(argv: tuple[str, ...], variables: Mapping[str, str]) -> NoReturn:
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    try:
        os.execvpe(argv[0], argv, variables)  # noqa: S606 — the user's own command
    except FileNotFoundError:
        fail(NOT_FOUND, f'{argv[0]}: command not found.')
    except OSError as e:
        fail(NOT_EXECUTABLE, f'cannot run {argv[0]}: {e.strerror}.')
