"""Finds a running cluster whose installation has gone or changed, by the pid files of its supervisors."""

import orjson

from kcore.env import Env
from kcore.installation import Installation
from kubeling.cluster.directory import hints, supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout


def require_unchanged(layout: Layout, env: Env) -> None:
    """Raise ClusterError, with the way to restart it, if a supervisor's installation has gone or changed."""
    for name in supervisors.of(layout, env):
        installation = _recorded(layout, name, env)
        change = installation.change() if installation else ''
        if change:
            raise ClusterError(
                f'the cluster in {layout.data} needs a restart, because the installation that started it has gone or '
                f'changed: {change}. {_remedy(layout, name)}'
            )


def _recorded(layout: Layout, supervisor: str, env: Env) -> Installation | None:
    """None if the supervisor has just ended, or has recorded none."""
    try:
        recorded = orjson.loads(env.disk.read(layout.pid_file(supervisor)))['installation']
        return Installation(*(recorded[field] for field in Installation._fields))
    except FileNotFoundError, ValueError, KeyError:
        return None


def _remedy(layout: Layout, supervisor: str) -> str:
    if layout.has_peers:
        return (
            f'After an upgrade, run `kctl upgrade`. Otherwise run `{hints.cluster(layout, "down")}` and then '
            f'`kctl {layout.command}`, or `systemctl restart kubeling` if it is installed.'
        )
    if supervisor != supervisors.SUPERVISOR:
        return f'Stop `kctl cluster server` in the terminal of {supervisor}, and run it again.'
    return f'Run `{hints.cluster(layout, "restart")}`.'
