"""The supervisors that run on this machine, found by their claims and by the pid files that they hold open.

The kernel reports the current path of an open file, so a cluster is found even after its directory has moved.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import psutil

from kcore.env import Env
from kctl.local.claims import Claim, claim_of, claims
from kctl.local.layout import Layout
from kctl.local.processes import identity, running

SUPERVISOR = 'supervisor'
_POST = re.compile(r'(?P<data>.*)/run/(?P<name>supervisor|server-\d+)\.pid(?P<gone> \(deleted\))?')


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

    def layout(self, env: Env) -> Layout:
        """The cluster's layout from its directory, or as much of it as the claim tells."""
        return replace(Layout.load_or_default(self.data, env), port_base=self.claim.port_base)


@contextlib.contextmanager
def post(layout: Layout, name: str, env: Env) -> Iterator[None]:
    """Hold the pid file `name` of this process."""
    path = layout.pid_file(name)
    env.disk.replace(path, identity(os.getpid()))
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        yield
    finally:
        if running(layout, name, env) == psutil.Process():
            env.disk.remove(path)
        os.close(fd)


def everywhere(env: Env) -> list[Running]:
    """All supervisors on this machine whose processes this user may inspect."""
    found = []
    for claim in claims(env):
        with contextlib.suppress(psutil.Error, OSError):
            held = set(_held(claim.pid))
            if f'socket:[{claim.inode}]' in held:  # else its children hold the claim, and the number may be another's
                found.append(_running(claim, held))
    return found


def _held(pid: int) -> Iterator[str]:
    """What the descriptors of a process lead to. Raises OSError."""
    descriptors = Path(f'/proc/{pid}/fd')
    for number in os.listdir(descriptors):
        with contextlib.suppress(FileNotFoundError):
            yield os.readlink(descriptors / number)


def _running(claim: Claim, held: set[str]) -> Running:
    """Describe the supervisor that has a claim. One of the first release holds no pid file open."""
    post = next(filter(None, map(_POST.fullmatch, held)), None)
    process = psutil.Process(claim.pid)
    if post is None:
        return Running(SUPERVISOR, process, Path(claim.data), False, claim)
    return Running(post['name'], process, Path(post['data']), bool(post['gone']), claim)


def of(layout: Layout, env: Env) -> dict[str, psutil.Process]:
    """The supervisors of a data directory by name: `supervisor`, or `server-1` … for single machines."""
    found = {}
    for file in env.disk.listdir(layout.data / 'run'):
        name = file.removesuffix('.pid')
        if (name == SUPERVISOR or name.startswith('server-')) and (process := running(layout, name, env)) is not None:
            found[name] = process
    mine = claim_of(layout).cluster
    for one in everywhere(env):
        if one.data == layout.data or (one.claim.cluster == mine and one.deleted):
            found.setdefault(one.name, one.process)
    return found
