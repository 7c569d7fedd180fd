"""A cluster of separate processes, as `kctl cluster up` starts it.

With pytest: ask for the fixture `local_cluster`. Elsewhere: `with local_cluster() as c: …`. The cluster has its own
ports, lies in a temporary directory and ends with the process that started it, however that ends.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from kcore.features.gates import DEFAULT
from kctl.local.layout import LOOPBACK
from kctl.testing.errors import CommandFailed
from knode.images.layers.removal import remove_tree
from knode.images.layers.scratch import temporary_directory

WORD_S = 120.0
"""Longest time for one command."""


@dataclass(frozen=True, slots=True)
class LocalCluster:
    """A running cluster."""

    data: Path

    @property
    def kubeconfig(self) -> Path:
        """The path of an administrator's kubeconfig."""
        return self.data / 'kubeconfig'

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment for programs that find their cluster by KUBECONFIG."""
        return {**os.environ, 'KUBECONFIG': str(self.kubeconfig)}

    def kctl(self, *args: str, stdin: str | None = None) -> str:
        """What `kctl` prints. Raises CommandFailed."""
        argv = [sys.executable, '-m', 'kctl', *args]
        done = subprocess.run(  # noqa: S603 — our own program
            argv, env=self.environment, input=stdin, capture_output=True, text=True, check=False, timeout=WORD_S
        )
        if done.returncode:
            raise CommandFailed(f'kctl {" ".join(args)}: {done.stderr or done.stdout}')
        return done.stdout


@contextlib.contextmanager
def local_cluster(
    *, nodes: int = 1, stores: int = 1, pod_network: str = LOOPBACK, flags: Sequence[str] = (), kubernetes: str = ''
) -> Iterator[LocalCluster]:
    """Start a cluster, and delete it at the end of the block.

    pod_network: as the option of `kctl cluster up`. The user's own default does not apply to tests.
    kubernetes:  the release to serve; by default the newest.
    flags:       further ones of `kctl cluster up`.

    Raises CommandFailed.
    """
    folder = temporary_directory()
    made = LocalCluster(folder / 'cluster')
    where = ('--data-dir', str(made.data))
    shape = (f'--nodes={nodes}', f'--stores={stores}', f'--pod-network={pod_network}', '--with-parent')
    release = (f'--kubernetes-version={kubernetes or DEFAULT.release}', '--feature-gates=', '--runtime-config=')
    try:
        made.kctl('cluster', 'up', *where, *shape, *release, *flags)
        yield made
        made.kctl('cluster', 'delete', '--yes', *where)
    finally:
        with contextlib.suppress(OSError):  # a component that still runs may add a file
            remove_tree(folder)  # which ends what may still run
