"""What a cluster can have on a system other than Linux: a control plane, and simulated nodes."""

from __future__ import annotations

import sys
from collections.abc import Callable

from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import Overrides, override

IS_LINUX = sys.platform == 'linux'
SIMULATED = (
    '! Pods are simulated and run no program: real ones need Linux, or a running Docker or Podman (--in docker).'
)


def require_linux(what: str) -> None:
    if not IS_LINUX:
        raise ClusterError(f'{what} needs Linux; `kctl cluster up --in docker` runs a cluster in a Linux container.')


def adapted(given: Overrides, before: ClusterSettings, say: Callable[[str], None]) -> Overrides:
    """The settings with simulated nodes in the place of node agents, if this is not Linux. Raises ClusterError."""
    if IS_LINUX:
        return given
    given.only('nodes').validate()
    wanted = given.applied_to(before)
    options = {
        '--api-processes': wanted.apis > 1,
        '--component-pods': wanted.component_pods,
        '--mount': wanted.all_mounts,
        '--publish': wanted.published,
        '--registry': wanted.registry or wanted.registry_port,
        '--single-process': wanted.single_process,
    }
    for option in filter(options.get, options):
        require_linux(option)
    if not wanted.nodes:
        return given
    say(SIMULATED)
    return given | override(nodes=0, simulated_nodes=given.values.simulated_nodes or wanted.nodes)
