"""A cluster for benchmarks and reports, stopped at their end.

Its images come from the catalogue alone, so that no run of ours asks a public registry.
"""

import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import psutil

from kcore.contracts.simulation import SCRIPT_PREFIX
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.cluster.directory.processes import running_process
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout
from tests.support.paths import ROOT

KCTL = (sys.executable, '-m', 'kctl')
ON_LOOPBACK: Mapping[str, str] = {'KUBELING_POD_NETWORK': 'loopback'}
"""The environment of a cluster whose pods are dialled from the machine. An option overrides it."""
OFFLINE: Mapping[str, str] = {'KUBELING_IMAGE_SOURCES': 'catalogue', 'KNODE_STAND_IN_FILES': 'machine'}
"""The environment for each `kctl` that starts a cluster of ours, so that it asks no registry.

Its stand-ins see the machine's files, through which tests and benchmarks observe them. So a new local
cluster also allows host programs.
"""
OFFLINE_NODE: Mapping[str, str] = {'image_sources': 'catalogue', 'stand_in_files': 'machine'}
"""The same as the settings `node` of a `Cluster(pods='process')`."""
USUAL_PODS: Mapping[str, str] = {'KNODE_STAND_IN_FILES': ''}
"""Added to `OFFLINE`, it gives a cluster a user's defaults: no host programs, and only confined stand-ins."""


@contextlib.contextmanager
def cluster(*flags: str, **settings: str) -> Iterator[Path]:
    """Run a cluster and yield its data directory.

    flags: of `kctl cluster up`. settings: variables for its components.
    """
    with directory() as data:
        up(data, *flags, checkout=ROOT, **settings)
        yield data


@contextlib.contextmanager
def directory(checkout: Path = ROOT) -> Iterator[Path]:
    """A temporary data directory. Its cluster is stopped at the end."""
    with tempfile.TemporaryDirectory(prefix='kubeling-') as parent:
        data = Path(parent) / 'cluster'
        try:
            yield data
        finally:
            if (data / 'cluster.json').exists():  # else the start has failed, and has said why
                down(data, checkout)


def up_words(data: Path, *flags: str) -> tuple[str, ...]:
    """The arguments of `kctl` that start a cluster, also for a caller that runs it as another user or elsewhere."""
    return 'cluster', 'up', '--data-dir', str(data), *flags


def up(data: Path, *flags: str, checkout: Path = ROOT, quiet: bool = False, **settings: str) -> float:
    """Start a cluster, by default with loopback addresses, and wait until it serves. See `kctl`."""
    return kctl(*up_words(data, *flags), checkout=checkout, quiet=quiet, **{**ON_LOOPBACK, **settings})


def down(data: Path, checkout: Path = ROOT) -> float:
    """Stop a cluster. See `kctl`."""
    return kctl('cluster', 'down', '--data-dir', str(data), checkout=checkout)


def kctl(*words: str, checkout: Path = ROOT, quiet: bool = True, **settings: str) -> float:
    """Run the `kctl` of a checkout, and return the seconds from its start to its exit. Raises CalledProcessError.

    quiet: show only its errors. settings: variables for it and for the components that it starts.
    """
    # With bytecode caching off, the time would be that of compiling.
    environment = {**os.environ, **OFFLINE, 'PYTHONDONTWRITEBYTECODE': '', **settings}
    output = subprocess.DEVNULL if quiet else sys.stderr
    began = time.perf_counter()
    subprocess.run([*KCTL, *words], check=True, cwd=checkout, env=environment, stdout=output)
    return time.perf_counter() - began


def components(data: Path, env: Env) -> dict[str, psutil.Process]:
    """The processes of the running components, by name."""
    layout = Layout.load(data, env)
    assert layout is not None
    return {c.name: process for c in all_components(layout) if (process := running_process(layout, c.name, env))}


def workload(name: str, namespace: str = 'default', script: Mapping[str, str] | None = None, **spec: object) -> Obj:
    """A Deployment, StatefulSet or DaemonSet of small pods for simulated nodes."""
    container = {'name': 'main', 'image': 'pause', 'resources': {'requests': {'cpu': '100m', 'memory': '64Mi'}}}
    meta = {
        'labels': {'app': name},
        'annotations': {SCRIPT_PREFIX + key: value for key, value in (script or {}).items()},
    }
    template = {'metadata': meta, 'spec': {'containers': [container]}}
    return {
        'metadata': {'name': name, 'namespace': namespace},
        'spec': {'selector': {'matchLabels': {'app': name}}, 'template': template, **spec},
    }
