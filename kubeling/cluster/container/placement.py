"""Decides whether a cluster runs on this machine or in a container."""

import contextlib
import sys
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.container import record
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.model import ENGINES, HERE
from kubeling.cluster.settings.overrides import Overrides, with_implied


def engine_for(data: Path, given: Overrides, env: Env) -> Engine | None:
    """The engine that runs the cluster of a directory, or will run a new one; None for this machine.

    Raises ClusterError.
    """
    with_implied(given).values.require_linux_for_upstream()
    asked = given.values.runs_in
    present = _present(data, env)
    if asked and present and asked != present:
        raise ClusterError(
            f'{data} holds a cluster with --in {present}; to have one with --in {asked}, name another --data-dir.'
        )
    place = present or asked or _default(given)
    if place != HERE:
        with_implied(given).values.require_own_control_plane(f'--in {place}')
    return None if place == HERE else Engine(place)


def _present(data: Path, env: Env) -> str:
    container = record.load(data, env)
    if container:
        return container.program
    return HERE if env.disk.exists(data / 'cluster.json') else ''


def _default(given: Overrides) -> str:
    """The place of a new cluster. Only node agents need Linux."""
    if sys.platform != 'linux' and given.values.nodes:
        for program in ENGINES:
            with contextlib.suppress(ClusterError):  # the start then says that the pods are simulated
                Engine(program).require_running()
                return program
    return HERE
