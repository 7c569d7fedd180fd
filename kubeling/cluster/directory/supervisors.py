"""The supervisors that run on this machine, found by their claims and by the pid files that they hold open.

The kernel reports the current path of an open file, so a cluster is found even after its directory has moved.
"""

import contextlib
import itertools
import os
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import orjson
import psutil

from kcore import installation
from kcore.env import Env
from knode.node.linux.host import open_files
from kubeling.cluster.directory import known
from kubeling.cluster.directory.claims import Claim, claim_of, claims
from kubeling.cluster.directory.processes import (
    STOPPING,
    SUPERVISOR_PID_FILE,
    name_oneself,
    pid_file_content,
    process_of_pid_file,
    running_process,
)
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override
from kubeling.cluster.settings.protection import protecting_variables

SUPERVISOR = 'supervisor'
FAULTS_VERSION = 2
"""The version of `run/faults` that a supervisor and its components follow. 1 has only the store's own links."""


@dataclass(frozen=True, slots=True)
class Running:
    """A running supervisor."""

    name: str
    """The supervisor's name: `supervisor`, or `server-1` … for a single machine."""
    process: psutil.Process
    data: Path
    deleted: bool
    """Whether its pid file has been deleted, and probably its directory too."""
    claim: Claim
    moved: bool = False
    """Whether `data` differs from the path with which it was started."""

    def layout(self, env: Env) -> Layout:
        """The cluster's layout from its directory, or as much of it as the claim tells."""
        return Layout.load_or_default(self.data, env).changed(override(port_base=self.claim.port_base))

    def is_ending(self, env: Env) -> bool:
        """Whether it stops, or will stop as soon as it notices that its directory is no longer in its place."""
        if self.deleted or self.moved:
            place = Path(self.claim.data) if self.moved else self.data
            if not env.disk.exists(place / 'cluster.json'):
                return True
        if sys.platform != 'linux':
            return process_of_pid_file(_stop_note(self.data, self.name), env) == self.process
        try:
            return self.process.name() == STOPPING
        except psutil.NoSuchProcess:
            return True


@contextlib.contextmanager
def post(layout: Layout, name: str, env: Env) -> Iterator[None]:
    """Write this process's pid file, hold it open during the block, and remove it afterwards."""
    if sys.platform != 'linux':
        known.add(layout.data, env)
    path = layout.pid_file(name)
    facts = {
        'installation': installation.record(),
        'faults': FAULTS_VERSION,
        'guards': protecting_variables(os.environ),
    }
    env.disk.replace(path, pid_file_content(os.getpid(), path, **facts))
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        yield
    finally:
        if running_process(layout, name, env) == psutil.Process():
            env.disk.remove(path)
        os.close(fd)


def faults_version(layout: Layout, name: str, env: Env) -> int:
    """The FAULTS_VERSION of the release that runs a supervisor. Raises FileNotFoundError if that has ended."""
    return int(orjson.loads(env.disk.read(layout.pid_file(name))).get('faults', 1))


def guards(layout: Layout, env: Env) -> dict[str, str]:
    """The protecting variables with which the running supervisors were started. Raises OSError."""
    records = (orjson.loads(env.disk.read(layout.pid_file(name))) for name in _with_pid_files(layout, env))
    return {name: text for record in records for name, text in record.get('guards', {}).items()}


def announce_stop(layout: Layout, env: Env) -> None:
    """Let `Running.is_ending` see that this supervisor has begun to stop."""
    if sys.platform == 'linux':
        name_oneself(STOPPING)
    else:  # a process cannot rename itself there
        for name, process in _with_pid_files(layout, env).items():
            if process.pid == os.getpid():
                with contextlib.suppress(OSError):  # on a full disk, a new start is refused instead of waiting
                    note = _stop_note(layout.data, name)
                    env.disk.replace(note, pid_file_content(process.pid, note), sync=False)


def _stop_note(data: Path, name: str) -> Path:
    """A file like a pid file, which names the last supervisor of this name that began to stop."""
    return data / 'run' / f'{STOPPING}-{name}'


def everywhere(env: Env) -> list[Running]:
    """All supervisors on this machine whose processes this user may inspect."""
    if sys.platform != 'linux':
        return list(_without_claims(env))
    found = []
    for claim in claims(env):
        with contextlib.suppress(psutil.Error, OSError):
            held = set(open_files(claim.pid))
            if f'socket:[{claim.inode}]' in held:  # else its children hold the claim, and the number may be another's
                found.append(_running(claim, held))
    return found


def users_of(data: Path, env: Env) -> set[int]:
    """The ids of the users who run a supervisor in a directory, as far as this user may inspect them."""
    found = set()
    for running in everywhere(env):
        with contextlib.suppress(psutil.Error):
            if running.data == data:
                found.add(running.process.uids().effective)
    return found


def _without_claims(env: Env) -> Iterator[Running]:
    """This user's supervisors, on a system that has no abstract sockets."""
    for data in known.directories(env):
        layout = Layout.load_or_default(data, env)
        for name, process in _with_pid_files(layout, env).items():
            yield Running(name, process, data, False, claim_of(layout))


def _running(claim: Claim, held: set[str]) -> Running:
    """Describe the supervisor that has a claim. One of the first release holds no pid file open."""
    post = next(filter(None, map(SUPERVISOR_PID_FILE.fullmatch, held)), None)
    process = psutil.Process(claim.pid)
    if post is None:
        return Running(SUPERVISOR, process, Path(claim.data), False, claim)
    data = Path(post['data'])
    moved = claim_of(Layout(data)).cluster != claim.cluster
    return Running(post['name'], process, data, bool(post['gone']), claim, moved)


def _with_pid_files(layout: Layout, env: Env) -> dict[str, psutil.Process]:
    """The running supervisors whose pid files are in a data directory, by name."""
    found = {}
    for file in env.disk.listdir(layout.data / 'run'):
        name = file.removesuffix('.pid')
        if (name == SUPERVISOR or name.startswith('server-')) and (
            process := running_process(layout, name, env)
        ) is not None:
            found[name] = process
    return found


def of(layout: Layout, env: Env) -> dict[str, psutil.Process]:
    """The supervisors of a data directory by name: `supervisor`, or `server-1` … for single machines."""
    found = _with_pid_files(layout, env)
    mine = claim_of(layout).cluster
    for one in everywhere(env):
        is_reserving = one.process.pid == os.getpid()  # as `up --from` does before it starts the supervisor
        if not is_reserving and (one.data == layout.data or (one.claim.cluster == mine and one.deleted)):
            found.setdefault(one.name, one.process)
    return found


def ending(layout: Layout, env: Env) -> list[psutil.Process]:
    """The supervisors that are about to end, of local clusters that were started in this directory or moved here."""
    mine = claim_of(layout).cluster
    here = (one for one in everywhere(env) if one.data == layout.data or one.claim.cluster == mine)
    return [one.process for one in here if one.is_ending(env) and not one.layout(env).has_peers]


def data_of(kubeconfigs: Sequence[Path], context: str | None, env: Env) -> Path | None:
    """The data directory of a context's cluster; None if it is not on this machine, or the context cannot be read.

    It holds the kubeconfig, or the authority's file that a merged entry names. A copy leads to a running cluster.
    """
    from kclient.errors import ConfigError  # noqa: PLC0415 — most commands find their directory without YAML
    from kclient.kubefile import KubeFiles  # noqa: PLC0415

    try:
        files = KubeFiles(kubeconfigs, env)
        cluster = files.entry(
            'clusters', files.entry('contexts', context or files.current_context).body.get('cluster', '')
        )
        authority = files.data(cluster, 'certificate-authority')
    except ConfigError:
        return None
    authority_file = cluster.file.parent / str(cluster.body.get('certificate-authority'))
    serving = (one.data for one in everywhere(env) if cluster.body.get('server') in one.layout(env).api_urls())
    beside = (cluster.file.resolve().parent, authority_file.resolve().parent.parent)
    server = cluster.body.get('server')
    unclaimed = (data for data in known.directories(env) if server in Layout.load_or_default(data, env).api_urls())
    for data in itertools.chain(beside, serving, unclaimed):
        with contextlib.suppress(OSError):
            if (
                authority
                and authority in env.disk.read(data / 'pki' / 'ca.crt')
                and env.disk.exists(data / 'cluster.json')
            ):
                return data
    return None
