"""`kctl cluster run -- COMMAND`: a cluster for the time of one command."""

import os
import shutil
import sys
from pathlib import Path
from typing import NoReturn

import click

from kcore import imports
from kctl.verbs.lib.clusters import from_options
from kctl.verbs.lib.settings import settings_options, user_defaults
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.declaration import Command
from kubeling.cluster.settings.model import PACE_VARIABLE
from kubeling.cluster.settings.overrides import Overrides, with_user_defaults

LINUX = sys.platform == 'linux'
NO_CLUSTER, NOT_EXECUTABLE, NOT_FOUND = 125, 126, 127
"""Exit codes, the same as those of env(1) and timeout(1)."""
REACHED_OWN_CLUSTER = 122


@click.command(context_settings={'allow_interspersed_args': False})
@click.option(
    '--pods',
    type=click.Choice(['process', 'simulated']),
    default='process' if LINUX else 'simulated',
    show_default=True,
    help='Simulated pods become ready without an image or a process.',
)
@click.option('--logs', type=click.Path(file_okay=False, path_type=Path), help="Save the components' logs here.")
@click.option('--strict', is_flag=True, help='Use no stand-ins, and fail if a cluster left something unchecked.')
@click.option('--accept', multiple=True, metavar='GAP,...', help='Neither report these gaps nor fail for them.')
@from_options
@click.argument('command', nargs=-1, required=True)
@settings_options(Command.RUN)
def run(
    command: tuple[str, ...],
    pods: str,
    logs: Path | None,
    given: Overrides,
    *,
    source: Path | None,
    trust: bool,
    strict: bool,
    accept: tuple[str, ...],
) -> int:
    """Run COMMAND against a new cluster, then delete the cluster.

    COMMAND gets KUBECONFIG and USE_EXISTING_CLUSTER=true. Its exit code is passed on; 125 means that the cluster did
    not start. At the end it lists what this cluster, and any that COMMAND has started, did not check; see
    `kctl help strict`.
    Example: kctl cluster run -- go test ./...
    """
    if pods == 'process' and not LINUX:
        fail(NO_CLUSTER, '--pods process needs Linux.')
    if pods == 'simulated' and given.values.component_pods:
        fail(NO_CLUSTER, '--component-pods needs --pods process.')
    if pods == 'simulated' and (given.values.registry or given.values.registry_port):
        fail(NO_CLUSTER, '--registry needs --pods process.')
    if trust and not source:
        fail(NO_CLUSTER, '--trust needs --from.')
    if shutil.which(command[0], os.F_OK) is None:
        fail(NOT_FOUND, f'{command[0]}: command not found.')
    with imports.quickly():
        from kubeling import gaps, throwaway  # noqa: PLC0415
        from kubeling.cluster.access import foreground  # noqa: PLC0415

    try:
        policy = gaps.GapPolicy(strict, gaps.parse_names(accept))
    except ValueError as e:
        fail(NO_CLUSTER, f'--accept: {e}.')
    os.environ.update(policy.variables())  # for this cluster, and for those that the command starts
    if 'pace' in given:
        os.environ[PACE_VARIABLE] = given.values.pace
    foreground.exit_on_signals()
    try:
        given = with_user_defaults(given, user_defaults(), is_copy=source is not None)
        if logs:
            logs.mkdir(parents=True, exist_ok=True)
        with throwaway.Throwaway(pods == 'simulated', given, logs, source, trust) as cluster:
            environment = cluster.wait_until_ready()
            try:
                cluster.check_command(command, environment)
                code = cluster.run(command, environment)
            except OSError as e:
                fail(NOT_EXECUTABLE, f'cannot run {command[0]}: {e.strerror}.')
            refusals = cluster.refusals()
            report = cluster.finish()
    except (ClusterError, OSError) as e:
        fail(NO_CLUSTER, str(e))
    summary = policy.summary(report, '--accept')
    if summary:
        print('kubeling:', '\n'.join(summary), file=sys.stderr)
    if refusals:
        print(f'kubeling: {refusals}', file=sys.stderr)
        return code or REACHED_OWN_CLUSTER
    return gaps.UNCHECKED if code == 0 and policy.fails(report) else code


def fail(code: int, text: str) -> NoReturn:
    print(f'kubeling: {text}', file=sys.stderr)
    raise SystemExit(code)
