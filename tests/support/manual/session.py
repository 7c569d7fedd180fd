"""Runs the manual's commands on a cluster of real processes."""

import json
import shlex
import sys

from tests.support.clusters import LocalCluster

TRUST = """
import pathlib, sys
from kcore.env import Env
from kubeling.cluster.directory import started
data = pathlib.Path(sys.argv[1])
(data / started.LOCK_FILE).touch()
started.add(data, Env.real())
"""


def configure(cluster: LocalCluster, options: dict[str, object]) -> None:
    """Give a page's cluster options and free ports, in a directory that counts as started by the user."""
    cluster.data.mkdir(parents=True)
    (cluster.data / 'kubeling.yaml').write_text(json.dumps({'port-base': cluster.port_base, **options}))
    cluster.run(sys.executable, '-c', TRUST, str(cluster.data))


def typed(cluster: LocalCluster, command: str) -> str:
    """The output of a command that is typed beside the data directory."""
    python, kubectl = shlex.quote(sys.executable), shlex.quote(str(cluster.kubectl_path))
    prelude = f'kctl() {{ {python} -m kctl "$@"; }}; kubectl() {{ {kubectl} "$@"; }}'
    return cluster.run('bash', '-c', f'{prelude}\n{command}').stdout
