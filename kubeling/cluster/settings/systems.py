"""What a cluster can have on a system other than Linux: a control plane, and nodes with simulated pods."""

import sys
from collections.abc import Callable
from dataclasses import replace

from kcore.ip import IPV6
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.model import IP_FAMILIES, ClusterSettings
from kubeling.cluster.settings.overrides import Overrides, override

IS_LINUX = sys.platform == 'linux'
AGENTS_MAX = 20
"""The most node agents on such a system. They share 127.0.0.1, so each takes one of the cluster's hundred ports."""
SIMULATED = '! Pods are simulated and run no program: real ones need Linux, or `kctl cluster up --in docker`.'


def require_linux(what: str) -> None:
    if not IS_LINUX:
        raise ClusterError(f'{what} needs Linux; `kctl cluster up --in docker` runs a cluster in a Linux container.')


def require_portable(settings: ClusterSettings) -> None:
    """Raise ClusterError if a setting needs Linux, and this is another system."""
    options = {
        '--api-processes': settings.shared_api_port,
        '--component-pods': settings.component_pods,
        '--mount': settings.all_mounts,
        '--publish': settings.published,
        '--registry': settings.registry or settings.registry_port,
        '--single-process': settings.single_process,
    }
    for option in filter(options.get, options):
        require_linux(option)


def adapted(given: Overrides, before: ClusterSettings, say: Callable[[str], None]) -> Overrides:
    """The settings of `kctl cluster up` on this system. Raises ClusterError.

    Without Linux, node agents simulate their pods. They cannot have a private network, or be many. The nodes of the
    simulator then take their place, as they do if the user asks for those, or the cluster has no others.
    """
    if IS_LINUX:
        return given
    given.only('nodes').validate()
    wanted = given.applied_to(before)
    require_portable(replace(wanted, shared_api_port=given.values.apis > 1) if 'apis' in given else wanted)
    if not wanted.nodes:
        return given
    say(SIMULATED)
    is_private = wanted.is_private or IPV6 in IP_FAMILIES.get(given.values.ip_family, ())
    has_only_simulators = before.simulated_nodes and not before.nodes
    if is_private or wanted.nodes > AGENTS_MAX or given.values.simulated_nodes or has_only_simulators:
        return given | override(nodes=0, simulated_nodes=given.values.simulated_nodes or wanted.nodes)
    return given
