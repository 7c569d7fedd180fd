"""A cluster of separate processes, as `kctl cluster up` starts it.

With pytest: ask for the fixture `local_cluster`. Elsewhere: `with local_cluster() as c: …`. The cluster has its own
ports, lies in a temporary directory and ends with the process that started it, however that ends.
"""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kcore.env import Env, RealDisk
from kcore.features.gates import DEFAULT
from kubeling.cluster import pull_cache
from kubeling.cluster.access.environment import child_environment
from kubeling.cluster.directory import projects
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import CONTROL_PLANE_VARIABLE, PRIVATE, PROGRAMS_VARIABLE, UPSTREAM
from kubeling.folders import test_folder
from kubeling.gaps import TEST_CLUSTERS
from kubeling.guard.addresses.targets import Target
from kubeling.testing import guarding
from kubeling.testing.clients import selection
from kubeling.testing.clock import Duration, seconds
from kubeling.testing.errors import failure_of_command
from kubeling.testing.network import default_network

COMMAND_TIMEOUT_S = 120.0
"""The time limit of one `kctl` command."""
_UPSTREAM_UP_TIMEOUT_S = 900.0
"""The limit for a start with upstream's control plane, which may have to pull its programs first."""
_USUAL: Mapping[str, object] = {
    'nodes': 1,
    'kubernetes-version': DEFAULT.release,
    'feature-gates': '',
    'runtime-config': '',
}


@dataclass(frozen=True, slots=True)
class LocalCluster:
    """A running cluster. `LocalCluster(Path('.kubeling'))` drives one of `kctl cluster up`, or of three terminals."""

    data: Path

    @property
    def kubeconfig(self) -> Path:
        """The path of an administrator's kubeconfig."""
        return Layout(projects.data_of(self.data, Env.real())).kubeconfig

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment for programs that find their cluster by KUBECONFIG."""
        return child_environment(self.kubeconfig) | TEST_CLUSTERS.policy.variables()

    def kctl(self, *args: str, stdin: str | None = None) -> str:
        """Run `kctl` against this cluster and return its output. Raises CommandFailed."""
        return self._run(args, stdin, COMMAND_TIMEOUT_S)

    def caught_up(self, *, within: Duration = '60s') -> None:
        """Wait until the cluster has applied all writes so far, as `kctl caught-up` does. Raises CommandFailed."""
        limit_s = seconds(within)
        self._run(('caught-up', f'--timeout={limit_s:f}s'), None, limit_s + COMMAND_TIMEOUT_S)

    def status(self) -> dict[str, Any]:
        """The components, the roles and the faults, as `kctl cluster status -o json` has them. Raises CommandFailed."""
        found: dict[str, Any] = json.loads(self.kctl('cluster', 'status', '--output=json', f'--data-dir={self.data}'))
        return found

    def cut(self, who: str, *, peer: str = '', direction: str = 'both', duration: Duration | None = None) -> str:
        """Cut a component off, as `kctl chaos cut` does. `peer` is another component, or `clients`.

        Like the other faults, it returns the name of its victim once it holds, and lasts for `duration` or until
        `heal`. Raises CommandFailed.
        """
        return self._inject('cut', who, duration, peer=peer, direction=direction)

    def slow(
        self,
        who: str,
        *,
        sync: Duration | None = None,
        delay: Duration | None = None,
        bandwidth: str = '',
        peer: str = '',
        direction: str = 'both',
        duration: Duration | None = None,
    ) -> str:
        """Slow down a store member's disk or a component's links, as `kctl chaos slow` does."""
        times = {'sync': _flag_of(sync), 'delay': _flag_of(delay)}
        return self._inject('slow', who, duration, **times, bandwidth=bandwidth, peer=peer, direction=direction)

    def freeze(self, who: str, *, duration: Duration | None = None) -> str:
        """Make a component or a terminal hang, as `kctl chaos freeze` does."""
        return self._inject('freeze', who, duration)

    def kill(self, who: str, *, duration: Duration | None = None) -> str:
        """Kill a component or a terminal and keep it down, as `kctl chaos kill` does."""
        return self._inject('kill', who, duration)

    def heal(self, who: str | None = None, *, fault: str | None = None) -> None:
        """End all faults, or those of `who`, or those of one kind such as `cut`. Raises CommandFailed."""
        kind = () if fault is None else (f'--fault={fault}',)
        victim = () if who is None else ('--', who)
        self.kctl('chaos', 'heal', f'--data-dir={self.data}', *kind, *victim)

    def _inject(self, verb: str, who: str, duration: Duration | None, **options: str) -> str:
        options |= {'for': _flag_of(duration), 'data-dir': str(self.data)}
        said = self.kctl('chaos', verb, *(f'--{name}={value}' for name, value in options.items() if value), '--', who)
        return said.split()[0]

    def _run(self, args: Sequence[str], stdin: str | None, limit_s: float, **variables: str) -> str:
        argv = [sys.executable, '-P', '-m', 'kctl', *args]
        environment = {**self.environment, **variables}
        done = subprocess.run(  # noqa: S603 — our own program
            argv, env=environment, input=stdin, capture_output=True, text=True, check=False, timeout=limit_s
        )
        if done.returncode:
            raise failure_of_command(f'kctl {" ".join(args)}: {done.stderr or done.stdout}')
        return done.stdout


def _flag_of(duration: Duration | None) -> str:
    return '' if duration is None else f'{seconds(duration):f}s'


@contextlib.contextmanager
def local_cluster(
    *,
    nodes: int | None = None,
    stores: int = 1,
    pod_network: str | None = None,
    ip_family: str | None = None,
    flags: Sequence[str] = (),
    kubernetes: str = '',
    from_file: str | os.PathLike[str] | None = None,
    trust: bool = False,
    control_plane: str | None = None,
    pace: str | None = None,
    machine_programs: str | None = None,
) -> Iterator[LocalCluster]:
    """Start a cluster, and delete it at the end of the block.

    nodes:       1 by default.
    pod_network: as the option of `kctl cluster up`; by default `private`, whatever the user's own default is.
    ip_family:   `ipv4`, `ipv6` or `dual`. The last two imply the private network.
    kubernetes:  the release to serve; by default the newest.
    from_file:   a file of `kctl cluster save`, whose settings are then the defaults. trust: as `--trust`.
    control_plane: `kubeling` or `upstream`, which has the private network and the release of its programs.
    pace:        `kubernetes` keeps upstream's delays. The default is $KUBELING_PACE, or else `kubeling`.
    machine_programs: `allow` lets pods run host programs. The default is $KUBELING_MACHINE_PROGRAMS.
    flags:       further ones of `kctl cluster up`.

    Raises CommandFailed.
    """
    if ip_family not in {None, 'ipv4'}:
        pod_network = pod_network or PRIVATE
    implied = UPSTREAM if os.environ.get(PROGRAMS_VARIABLE) else None
    control_plane = control_plane or os.environ.get(CONTROL_PLANE_VARIABLE) or implied
    if control_plane != UPSTREAM:
        pod_network = pod_network or default_network()
    given = {
        'control-plane': control_plane,
        'ip-family': ip_family,
        'machine-programs': machine_programs,
        'nodes': nodes,
        'pace': pace,
        'stores': stores,
        'pod-network': pod_network,
        'kubernetes-version': kubernetes or None,
    }
    usual = {'from': os.fspath(from_file)} if from_file is not None else _USUAL
    if control_plane == UPSTREAM:
        usual = {name: value for name, value in usual.items() if name != 'kubernetes-version'}
    options = {**usual, **{name: value for name, value in given.items() if value is not None}}
    shape = [*(f'--{name}={value}' for name, value in options.items()), '--with-parent']
    if trust:
        shape.append('--trust')
    limit_s = _UPSTREAM_UP_TIMEOUT_S if control_plane == UPSTREAM else COMMAND_TIMEOUT_S
    with test_folder() as folder:  # its removal ends what may still run
        made = LocalCluster(folder / 'cluster')
        where = ('--data-dir', str(made.data))
        made._run(('cluster', 'up', *where, *shape, *flags), None, limit_s, **pull_cache.variables())
        with guarding.guarded(made.kubeconfig, target=_target(made)):
            try:
                with _as_default(made):
                    yield made
            except Exception as e:
                guarding.raise_refusals(e)
                raise
            finally:
                TEST_CLUSTERS.report.add_cluster(RealDisk(), made.data)
            made.kctl('cluster', 'delete', '--yes', *where)
        guarding.raise_refusals()


def _target(cluster: LocalCluster) -> Target | None:
    from kubeling.cluster.access.addresses import target_of  # noqa: PLC0415 — `Cluster()` need not load it

    return target_of(Layout.load_or_default(cluster.data, Env.real()))


def _as_default(cluster: LocalCluster) -> contextlib.AbstractContextManager[None]:
    """Point the clients at the cluster, unless another test cluster has them, or the plugin does so for each test."""
    if selection.is_pointing() or guarding.is_for_some_tests():
        return contextlib.nullcontext()
    return selection.pointing_at(cluster.kubeconfig)
