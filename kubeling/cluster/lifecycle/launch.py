"""Run the supervisor of a cluster, in this process or in the background.

A background cluster is tied to its launcher until the launcher releases it. If `up` ends early (Ctrl-C, a signal, an
error), the cluster stops. `up --with-parent` also ties it permanently to another process.
"""

import asyncio
import contextlib
import importlib
import os
import select
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from kcore import imports, interpreter, own_code
from kcore.env import Env
from knode.node.linux.host import close_all_but
from kubeling.cluster import release, signposts
from kubeling.cluster.directory import claims, supervisors
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.processes import call_oneself, redirect
from kubeling.cluster.directory.supervisors import SUPERVISOR
from kubeling.cluster.errors import ClusterError, LeftRunning
from kubeling.cluster.lifecycle import ports
from kubeling.cluster.lifecycle.down import finish_stop
from kubeling.cluster.lifecycle.preparation import layout_for, prepare
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.components import Component
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import Overrides
from kubeling.cluster.supervisor.core import Supervisor
from kubeling.cluster.supervisor.upkeep import LocalUpkeep, Report

KEPT = b'.'
"""The message with which the launcher lets the cluster go on without it."""


def supervise(data: Path, given: Overrides, machine: int, env: Env) -> None:
    """Supervise one machine of three in this terminal until a stop signal arrives. Raises ClusterError."""
    from kubeling.cluster.supervisor import terminal_supervisor  # noqa: PLC0415 — see `_kind_of_supervisor`

    requested = given.release
    say = partial(terminal_supervisor.say, env)
    layout = layout_for(data, given, env, in_terminals=True)
    release.checked(layout, requested, env, new=Layout.load(layout.data, env) is None)
    finish_stop(layout.data, env, say)
    with contextlib.ExitStack() as locked:
        locked.enter_context(exclusive_lock(layout, env, say, starts=True))
        layout = layout_for(data, given, env, in_terminals=True)  # another terminal may have created it
        if requested:  # else the request of another terminal stands
            release.leave(layout, requested, env, new=Layout.load(layout.data, env) is None)
        locked.enter_context(claims.address_lock())
        layout = ports.choose(layout, env, movable=False)
        components = prepare(layout, env, machine)
        signposts.write(layout, env, say)
        terminal_supervisor.greet(layout, machine)
        report = partial(terminal_supervisor.report, env)
        _supervise(layout, f'server-{machine}', components, env, report, claimed=locked.close, machine=machine)


def _supervise(
    layout: Layout,
    name: str,
    components: Sequence[Component],
    env: Env,
    report: Report,
    *,
    claimed: Callable[[], object],
    ties: Mapping[int, Callable[[], str]] | None = None,
    machine: int | None = None,
) -> None:
    """Run the supervisor. claimed: called when other processes can see that the cluster runs."""
    with claims.held(layout, env) as claim, supervisors.post(layout, name, env):
        claimed()
        upkeep = LocalUpkeep(layout, env, report, machine)
        kind = _kind_of_supervisor(layout)
        kind(layout, list(components), env, report, upkeep, ties=dict(ties or {}), kept=(claim,)).run()


def _kind_of_supervisor(layout: Layout) -> type[Supervisor]:
    """The class of a cluster's supervisor. No other is imported, because each fork would inherit its modules."""
    if layout.settings.is_upstream:
        from kubeling.cluster.supervisor.upstream import UpstreamSupervisor  # noqa: PLC0415 — see above

        return UpstreamSupervisor
    if layout.in_terminals:
        from kubeling.cluster.supervisor.terminal_supervisor import TerminalSupervisor  # noqa: PLC0415 — see above

        return TerminalSupervisor
    if layout.settings.single_process:
        from kubeling.cluster.supervisor.single_supervisor import SingleSupervisor  # noqa: PLC0415 — see above

        return SingleSupervisor
    return Supervisor


@dataclass(frozen=True, slots=True)
class Inherited:
    """The descriptors that a background supervisor inherits from its launcher."""

    feed: int
    """The pipe to which the supervisor writes its reports, one per line."""
    leash: int
    """The pipe that ties the supervisor to its launcher, which holds the other end."""
    lock: int
    owner: int | None

    def all(self) -> tuple[int, ...]:
        return self.feed, self.leash, self.lock, *(() if self.owner is None else (self.owner,))

    def ties(self) -> dict[int, Callable[[], str]]:
        owner = {} if self.owner is None else {self.owner: lambda: 'the process that it belongs to has ended'}
        return {self.leash: self._heard, **owner}

    def _heard(self) -> str:
        word = os.read(self.leash, 1)
        os.close(self.lock)
        return '' if word == KEPT else 'the command that started it has ended early'


@contextlib.contextmanager
def launched(
    layout: Layout, env: Env, lock: int, say: Callable[[str], None], *, owner: int | None, movable: bool
) -> Iterator[tuple[Layout, int]]:
    """Start the cluster; it goes on after the block unless that raises another error than LeftRunning.

    lock:     of `exclusive_lock`, held until the cluster serves or has ended.
    owner:    the cluster ends when this descriptor, a pidfd or a pipe, becomes readable.
    movable:  as of `ports.choose`.

    Yields the layout with the ports that were free, and a descriptor with a report a line.
    """
    if lack := interpreter.complaint():
        raise ClusterError(lack)
    if not layout.settings.single_process:  # the components need most of it too; a single child would copy those pages
        with imports.quickly():
            importlib.import_module('kubeling.cluster.lifecycle.readiness')
    reports, feed = os.pipe()
    held, leash = os.pipe()
    with claims.address_lock():
        layout = ports.choose(layout, env, movable=movable)
        components = prepare(layout, env)
        pid = os.fork()
        if pid == 0:
            _run_in_background(layout, components, env, Inherited(feed, held, lock, owner))
        os.close(feed)
        os.close(held)
        select.select([reports], [], [])  # its first word comes when it has claimed the addresses
    try:
        yield layout, reports
        os.write(leash, KEPT)
    except LeftRunning:
        os.write(leash, KEPT)
        os.close(leash)
        raise
    except BaseException:
        os.close(leash)
        say('stopping what was started …')
        os.waitpid(pid, 0)
        raise
    os.close(leash)


def wait_until_up(layout: Layout, reports: int, env: Env, progress: Progress) -> None:
    """Wait for the cluster inside the block of `launched`. Raises ClusterError."""
    with imports.quickly():
        from kubeling.cluster.lifecycle.readiness import up  # noqa: PLC0415 — see `launched`

    asyncio.run(up(layout, reports, env, progress))


def _run_in_background(layout: Layout, components: Sequence[Component], env: Env, inherited: Inherited) -> None:
    """Run the supervisor in the forked child. Never returns."""

    def report(what: str, component: str, detail: str) -> None:
        line = f'{what} {component} {detail}'.rstrip()
        with contextlib.suppress(OSError):  # a full disk
            print(f'{env.clock.wall().isoformat(timespec="milliseconds")[:23]}Z {line}', flush=True)
        with contextlib.suppress(OSError):  # the pipe has no reader once `up` has returned
            os.write(inherited.feed, line.encode() + b'\n')

    code = 1
    try:
        os.setsid()
        close_all_but(*inherited.all())
        own_code.keep()
        call_oneself(SUPERVISOR, layout.data)
        redirect(layout.log(SUPERVISOR))
        _supervise(layout, SUPERVISOR, components, env, report, claimed=lambda: None, ties=inherited.ties())
        code = 0
    except ClusterError as e:
        report('refused', SUPERVISOR, str(e))
    except BaseException as e:
        report('died', SUPERVISOR, f'{type(e).__name__}: {e}')
        raise
    finally:
        os._exit(code)
