"""A cluster for benchmarks and reports, stopped at their end.

Its images come from the catalogue alone, so that no run of ours asks a public registry.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import psutil

from kcore.contracts.simulation import PREFIX
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.cluster.directory.processes import running
from kubeling.cluster.settings.components import everyone
from kubeling.cluster.settings.layout import Layout

ROOT = Path(__file__).resolve().parents[2]
KCTL = (sys.executable, '-m', 'kctl', 'cluster')
OFFLINE: Mapping[str, str] = {'KUBELING_IMAGE_SOURCES': 'catalogue'}
"""The environment for each `kctl` that starts a cluster of ours, so that it asks no registry."""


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
            subprocess.run(
                [*KCTL, 'down', '--data-dir', str(data)], check=True, cwd=checkout, stdout=subprocess.DEVNULL
            )


def up(data: Path, *flags: str, checkout: Path = ROOT, **settings: str) -> None:
    environment = {**os.environ, **OFFLINE, **settings}
    subprocess.run(
        [*KCTL, 'up', '--data-dir', str(data), *flags], check=True, cwd=checkout, env=environment, stdout=sys.stderr
    )


def components(data: Path, env: Env) -> dict[str, psutil.Process]:
    """The processes of the running components, by name."""
    layout = Layout.load(data, env)
    assert layout is not None
    return {c.name: process for c in everyone(layout) if (process := running(layout, c.name, env))}


def workload(name: str, namespace: str = 'default', script: Mapping[str, str] | None = None, **spec: object) -> Obj:
    """A Deployment, StatefulSet or DaemonSet of small pods for simulated nodes."""
    container = {'name': 'main', 'image': 'pause', 'resources': {'requests': {'cpu': '100m', 'memory': '64Mi'}}}
    meta = {'labels': {'app': name}, 'annotations': {PREFIX + key: value for key, value in (script or {}).items()}}
    template = {'metadata': meta, 'spec': {'containers': [container]}}
    return {
        'metadata': {'name': name, 'namespace': namespace},
        'spec': {'selector': {'matchLabels': {'app': name}}, 'template': template, **spec},
    }
