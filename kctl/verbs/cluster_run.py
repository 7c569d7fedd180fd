"""`kctl cluster run -- COMMAND`: a cluster for the time of one command."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path
from typing import Any, NoReturn

import click

from kcore import imports
from kctl.verbs.lib.clusters import COMPONENT_PODS, DEVICES, SINGLE_PROCESS, from_options
from kubeling.cluster.release import release_options, take_wish
from kubeling.cluster.settings.images import image_options, registry_options
from kubeling.cluster.settings.layout import ClusterError
from kubeling.cluster.settings.network import network_options

LINUX = sys.platform == 'linux'
NO_CLUSTER, NOT_EXECUTABLE, NOT_FOUND = 125, 126, 127
"""Exit codes, the same as those of env(1) and timeout(1)."""


@click.command(context_settings={'allow_interspersed_args': False})
@click.option('--nodes', type=int, default=2, show_default=True, help='Number of nodes.')
@click.option('--stores', type=int, default=1, show_default=True, help='Number of store members.')
@click.option(
    '--pods',
    type=click.Choice(['process', 'simulated']),
    default='process' if LINUX else 'simulated',
    show_default=True,
    help='Simulated pods become ready without an image or a process.',
)
@click.option('--logs', type=click.Path(file_okay=False, path_type=Path), help="Save the components' logs here.")
@SINGLE_PROCESS
@from_options
@release_options
@network_options
@image_options
@registry_options
@COMPONENT_PODS
@DEVICES
@click.argument('command', nargs=-1, required=True)
def run(command: tuple[str, ...], pods: str, logs: Path | None, **shape: Any) -> int:
    """Run COMMAND against a new cluster, then delete the cluster.

    COMMAND gets KUBECONFIG and USE_EXISTING_CLUSTER=true. Its exit code is passed on; 125 means that the cluster did
    not start. Example: kctl cluster run -- go test ./...
    """
    if pods == 'process' and not LINUX:
        fail(NO_CLUSTER, '--pods process needs Linux.')
    if pods == 'simulated' and shape['component_pods']:
        fail(NO_CLUSTER, '--component-pods needs --pods process.')
    if pods == 'simulated' and (shape['registry'] or shape['registry_port']):
        fail(NO_CLUSTER, '--registry needs --pods process.')
    if shape['trust'] and not shape['source']:
        fail(NO_CLUSTER, '--trust needs --from.')
    if shutil.which(command[0], os.F_OK) is None:
        fail(NOT_FOUND, f'{command[0]}: command not found.')
    with imports.quickly():
        from kcore.env import Env  # noqa: PLC0415
        from kubeling import throwaway  # noqa: PLC0415
        from kubeling.cluster.lifecycle import foreground  # noqa: PLC0415
        from kubeling.cluster.settings import configfile  # noqa: PLC0415

    foreground.exit_on_signals()
    try:
        ctx = click.get_current_context()
        shape |= configfile.user_defaults(ctx, shape, Env.real())
        source = shape.pop('source')
        trust = shape.pop('trust')
        if source and ctx.get_parameter_source('nodes') is click.core.ParameterSource.DEFAULT:
            shape['nodes'] = None
        if logs:
            logs.mkdir(parents=True, exist_ok=True)
        wish = take_wish(shape)
        with throwaway.Throwaway(pods == 'simulated', shape, logs, wish, source, trust) as cluster:
            environment = cluster.wait_until_ready()
            try:
                return foreground.run(command, environment, cluster.adopt)
            except OSError as e:
                fail(NOT_EXECUTABLE, f'cannot run {command[0]}: {e.strerror}.')
    except (ClusterError, OSError) as e:
        fail(NO_CLUSTER, str(e))


def fail(code: int, text: str) -> NoReturn:
    print(f'kubeling: {text}', file=sys.stderr)
    raise SystemExit(code)
