"""`kctl cluster list`: the clusters that run on this machine, and the user's stopped ones."""

import contextlib
import os
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from kcore.env import Env
from kcore.meta.times import human_duration
from kubeling.cluster.access import user_kubeconfig
from kubeling.cluster.compat.kind import clusters as kind
from kubeling.cluster.container import record
from kubeling.cluster.directory import known, projects, started, supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import CONTAINER_FILE, Layout


class Row(NamedTuple):
    name: str
    server: str
    pid: str
    age: str
    state: str
    data: str
    project: str = '-'


HEADER = tuple(field.upper() for field in Row._fields)


def rows(env: Env, say: Callable[[str], None]) -> list[Row]:
    """The running clusters, and then the others. `say` gets the reason for each unknown state."""
    running = supervisors.everywhere(env)
    others = _directories(env) - {one.data for one in running}
    found = [_of_supervisor(one, env) for one in running]
    found += [_of_directory(data, env, say) for data in sorted(others) if _has_cluster(data)]
    of_data = {str(data): folder.parent for folder, data in projects.recorded(env).items()}
    found = [row._replace(project=_project(of_data[row.data])) if row.data in of_data else row for row in found]
    return sorted(found, key=lambda row: (row.state != 'running', row))


def _directories(env: Env) -> set[Path]:
    """The directories that may have a cluster of this user.

    Releases up to 0.8.0 recorded none. Theirs are found by kind's names, the user's kubeconfigs and the project.
    """
    found = {*started.directories(env), *known.directories(env), *projects.recorded(env).values()}
    folders = map(projects.nearest(env).with_name, (projects.FOLDER.name, projects.AGENT_FOLDER.name))
    found.update(folder.resolve() for folder in folders if _has_cluster(folder) and not projects.own_data(folder, env))
    with contextlib.suppress(OSError, RuntimeError):  # a user without a readable home has no others
        found.update(kind.data_of(name) for name in kind.names(env))
        found.update(file.parent.parent.resolve() for file in user_kubeconfig.authorities(env))
    return found


def _project(directory: Path) -> str:
    return str(directory) if os.path.isdir(directory) else f'{directory} (gone)'


def _has_cluster(data: Path) -> bool:
    return any(os.path.exists(data / name) for name in ('cluster.json', CONTAINER_FILE))


def _of_supervisor(one: supervisors.Running, env: Env) -> Row:
    layout = one.layout(env)
    name = layout.context if one.name == supervisors.SUPERVISOR else f'{layout.context} ({one.name})'
    where = f'{one.data} (deleted)' if one.deleted else str(one.data)
    return Row(
        name, layout.user_urls()[0], str(one.process.pid), _age(one.process.create_time(), env), 'running', where
    )


def _of_directory(data: Path, env: Env, say: Callable[[str], None]) -> Row:
    """The row of a cluster that has no claim here. It may run in a container, or in another network namespace."""
    layout = Layout.load_or_default(data, env)
    row = Row(layout.context, layout.user_urls()[0], '-', '-', 'stopped', str(data))
    if process := next(iter(supervisors.of(layout, env).values()), None):
        return row._replace(pid=str(process.pid), age=_age(process.create_time(), env), state='running')
    try:
        container = record.load(data, env)
        if container and container.is_running():
            age = _age((data / CONTAINER_FILE).stat().st_mtime, env)
            return row._replace(pid=container.program, age=age, state='running')
    except ClusterError as e:
        say(f'! {data}: {e}')
        return row._replace(state='unknown')
    return row


def _age(since: float, env: Env) -> str:
    return human_duration(env.clock.wall().timestamp() - since)
