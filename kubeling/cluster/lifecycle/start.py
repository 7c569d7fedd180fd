"""`kctl cluster up` and `restart`: start a local cluster in the background, unless it runs already."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import NamedTuple, Protocol

from kcore import linux
from kcore.contracts.programs import has_unconfined_stand_ins
from kcore.env import Env
from kubeling.cluster import release
from kubeling.cluster.directory import hints, installations, lock, supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import down, launch, preparation
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings import network, systems
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import Overrides, with_implied
from kubeling.guard.addresses import outside


class Template(Protocol):
    """A source from which a new cluster is copied. `kubeling.cluster.archives.saved.start.Origin` implements it."""

    def settings(self, given: Overrides, progress: Progress) -> Overrides:
        """The given settings, with the template's own for the others."""

    def launched(
        self, layout: Layout, env: Env, lock: int, say: Callable[[str], None], *, owner: int | None, movable: bool
    ) -> AbstractContextManager[tuple[Layout, int]]:
        """Fill the data directory, and do as `launch.launched`."""


class Started(NamedTuple):
    layout: Layout
    found_pid: int | None
    """The supervisor of a cluster that was running already."""


def start_cluster(
    data: Path,
    given: Overrides,
    env: Env,
    progress: Progress,
    *,
    restart: bool = False,
    with_parent: bool = False,
    template: Template | None = None,
) -> Started:
    """Start the cluster of a directory, and wait until it serves. Raises ClusterError, OSError.

    with_parent: the cluster ends with the parent of this process.
    """
    if 'user_ids' in given:
        preparation.ask_for_user_ids(given.values.user_ids)
    down.finish_stop(data, env, progress.say)
    if template:
        systems.require_linux('--from')
        with_implied(given).values.require_own_control_plane('--from')
        given = template.settings(given, progress)
    given = systems.adapted(given, Layout.load_or_default(data, env).settings, progress.say)
    layout = preparation.layout_for(data, given, env)
    release.checked(layout, given.release, env, new=Layout.load(data, env) is None)
    if restart:  # only now, so that a wrong option leaves the cluster running
        down.down(layout, env, progress.say)
    owner = linux.open_process(outside.parent()) if with_parent else None
    with lock.exclusive_lock(layout, env, progress.say, starts=True) as held:
        layout = preparation.layout_for(data, given, env)  # the holder of the lock may have changed it
        before = Layout.load(data, env)
        running = supervisors.of(layout, env).get(supervisors.SUPERVISOR)
        if running is not None:
            installations.require_unchanged(layout, env)
            if with_parent or 'user_ids' in given or layout != before:
                how = f'`{hints.cluster(layout, "restart")}` with these options changes them'
                raise ClusterError(f'the cluster in {data} already runs with other settings; {how}.')
            release.require_served(layout, given.release, env)
            return Started(layout, running.pid)
        new = before is None
        if layout.settings.backup_schedule:
            from kubeling.cluster.settings import backups  # noqa: PLC0415 — each component inherits it

            backups.check_if_given(layout, given, env)
        preparation.check_storage(layout, env, new=new)
        release.leave(layout, given.release, env, new=new)
        movable = new and 'port_base' not in given
        launched = template.launched if template else launch.launched
        with launched(layout, env, held, progress.say, owner=owner, movable=movable) as (layout, reports):
            launch.wait_until_up(layout, reports, env, progress)
        has_real_pods = systems.IS_LINUX and layout.settings.nodes
        if new and has_real_pods and 'pod_network' not in given and not layout.settings.is_private:
            progress.say(hints.ON_LOOPBACK.format(why=network.obstacle(layout.settings)))
    is_asked = has_unconfined_stand_ins(given.values.stand_in_files, given.values.stand_in_writes)
    if is_asked and layout.settings.machine_programs == 'refuse' and 'machine_programs' not in given:
        progress.say(hints.STILL_CONFINED.format(remedy=hints.allowing_programs(layout)))
    return Started(layout, None)
