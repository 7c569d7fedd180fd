"""Suggests next commands in the form that works in the user's shell."""

import os
import shlex
import shutil
import sys
from pathlib import Path

from kcore import presence
from kcore.env import Env
from kubeling.cluster.directory import projects
from kubeling.cluster.settings.layout import CONTAINER_FILE, Layout
from kubeling.cluster.settings.model import MACHINE_PROGRAMS_VARIABLE
from kubeling.cluster.settings.systems import IS_LINUX

HELLO = '  {kubectl} scale deployment hello --replicas=5\n'
ON_LOOPBACK = '! Pods have loopback addresses, and nodes share the ports and files of this machine: {why}.'
STILL_CONFINED = '! Stand-ins stay confined, because this cluster refuses host programs. To allow them, {remedy}.'


def kctl() -> str:
    """How the user can call this program: by its name if that finds it, else by its path."""
    beside = Path(sys.executable).parent / 'kctl'
    found = shutil.which('kctl')
    if found is not None and Path(found).resolve() == beside.resolve():
        return 'kctl'
    return str(shown(beside, '.')) if presence.exists(beside) else f'{sys.executable} -m kctl'


def shown(path: Path, here: str = '$PWD') -> Path:
    """A path as the person would type it."""
    now = Path(os.getcwd())
    return Path(here) / path.relative_to(now) if path.is_relative_to(now) else path


def cluster(layout: Layout, verb: str) -> str:
    """The command that does `verb` with this cluster."""
    return f'{kctl()} cluster {verb}{data_dir_option(layout)}'


def start(layout: Layout) -> str:
    """The command that starts this cluster, or this machine's part of it."""
    return f'{kctl()} {layout.command}{data_dir_option(layout)}'


def stopped(layout: Layout) -> str:
    """A sentence for a cluster that does not run."""
    return f'The cluster in {layout.data} is stopped; `{start(layout)}` starts it.'


def allowing_programs(layout: Layout) -> str:
    """What the owner does to allow programs of the machine. Components say it, so it holds in every directory."""
    option = '--machine-programs allow'
    if layout.has_peers:
        return f'restart one server with `kctl server {option}`'
    if layout.in_terminals:
        return f'restart each of the three servers with the option {option}'
    restart = f'`kctl cluster restart {option} --data-dir {shlex.quote(str(layout.data))}`'
    return f'run {restart}; for a temporary cluster, set {MACHINE_PROGRAMS_VARIABLE}=allow'


def data_dir_option(layout: Layout) -> str:
    """The option that names this data directory, after a space; empty for the default one."""
    env = Env.real()
    folder = projects.nearest(env)
    usual = projects.own_data(folder, env) or projects.absolute(folder)
    return '' if layout.data == usual else f' --data-dir {shlex.quote(str(layout.data))}'


def what_to_try(layout: Layout, *, hello: bool, url: str = '') -> str:
    """The next commands. url: that of the example."""
    kubectl = 'kubectl' if shutil.which('kubectl') else kctl()
    example = f'  {cluster(layout, "up --example hello")}    # adds a small web server\n'
    more = HELLO.format(kubectl=kubectl) if hello else example
    in_container = presence.exists(layout.data / CONTAINER_FILE)
    has_real_pods = layout.settings.nodes and (IS_LINUX or in_container)
    if hello and has_real_pods:  # a simulated pod has no log
        more += f'  {kubectl} logs -f deploy/hello\n'
    if url:
        more += f'  curl {url}\n'
    if layout.settings.is_private and has_real_pods and not in_container:
        more += f"  {kctl()} shell{data_dir_option(layout)}    # a shell in the cluster's network\n"
    return f"""
  export KUBECONFIG={shown(layout.kubeconfig)}
  {kubectl} get nodes,pods -o wide
{more}  {cluster(layout, 'down')}    # stops everything; the data stay
"""
