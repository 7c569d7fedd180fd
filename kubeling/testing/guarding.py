"""When the guard of the user's own cluster applies to the test's process, and how a refusal fails the test.

It applies to the whole process while a `guarded` block is open. It stays with each thread that begins meanwhile.
"""

import atexit
import inspect
import logging
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Any, NoReturn
from weakref import WeakKeyDictionary

from kubeling.cluster.access.environment import child_environment, set_variables
from kubeling.folders import test_folder
from kubeling.guard import children, variables
from kubeling.guard.addresses import launcher, threads
from kubeling.guard.addresses.targets import Target
from kubeling.guard.connections import Guard, wrap
from kubeling.guard.discovery import find_own_cluster, merged, servers_in, without_servers
from kubeling.guard.home.cover import Cover
from kubeling.guard.hooks import GuardHooks
from kubeling.guard.own import ALLOW_VARIABLE, Endpoint, OwnCluster
from kubeling.testing import cuts, other_programs, sockets
from kubeling.testing.beside import fail_operator, with_advice
from kubeling.testing.errors import OwnClusterRefused, own_cluster_message, users_line

_REFUSALS_MAX = 100
_REPORT = 'refused'
"""The name of the file in which child processes report their refusals."""


@dataclass(eq=False, slots=True)
class _Block:
    kubeconfig: Path | None
    """That of the block's test cluster, if it has one."""
    is_guarding: bool
    own: OwnCluster
    """What was in force when the block began."""
    target: Target | None


class _State:
    def __init__(self) -> None:
        self.blocks: list[_Block] = []
        self.is_for_some_tests = False
        self.guard: Guard | None = None
        """None if no block is guarding, or if the user has no cluster."""
        self.of_threads: WeakKeyDictionary[threading.Thread, Guard] = WeakKeyDictionary()
        self.refusals: dict[str, None] = {}
        """The attempts that no test has failed for yet."""
        self.late: dict[str, None] = {}
        """The attempts that were made while no block was guarding."""
        self.pid = os.getpid()
        self.folder: Path | None = None
        self.lock = threading.RLock()


_state = _State()
_of_context: ContextVar[Guard | None] = ContextVar('guard')
"""Overrides the guard of a thread. It follows a call into a library's own thread, which many tests may share."""


@contextmanager
def guarded(
    kubeconfig: Path | None = None, *, target: Target | None = None, earlier: Mapping[str, str] | None = None
) -> Iterator[None]:
    """Refuse the user's own cluster during the block. Blocks may end in any order.

    kubeconfig:  that of a test cluster, whose servers stay reachable.
    target:      its private addresses, at which nothing else is to answer.
    earlier:     an environment that was in force before the present one.
    """
    with _state.lock:
        found = find_own_cluster(os.environ, *filter(None, [earlier]))
        block = _Block(kubeconfig, not _state.is_for_some_tests, _without_test_clusters(found), target)
        _state.blocks.append(block)
        _update()
    try:
        with other_programs.refused():
            yield
    finally:
        with _state.lock:
            _state.blocks.remove(block)
            _update()


@contextmanager
def for_some_tests() -> Iterator[None]:
    """Let the clusters that start in the block leave the guarding to the tests that use them."""
    _state.is_for_some_tests = True
    try:
        yield
    finally:
        _state.is_for_some_tests = False


def is_for_some_tests() -> bool:
    return _state.is_for_some_tests


@contextmanager
def own_cluster_allowed() -> Iterator[None]:
    """Let this process, and those that it starts, reach your own cluster during the block."""
    before = {name: os.environ[name] for name in os.environ.keys() & {ALLOW_VARIABLE}}
    os.environ[ALLOW_VARIABLE] = '1'
    try:
        yield
    finally:
        set_variables(before, [ALLOW_VARIABLE])
        _cut_open_connections()


def bind_context() -> None:
    """Give the calling context the present guard, or none, whichever thread may work for it."""
    _of_context.set(_state.guard)


def own_cluster() -> OwnCluster | None:
    """What the calling thread must not reach; None if nothing is refused."""
    guard = _current()
    return guard.own if guard and not os.environ.get(ALLOW_VARIABLE) else None


def _current() -> Guard | None:
    if _state.guard or not _state.folder:
        return _state.guard
    return _of_context.get(_state.of_threads.get(threading.current_thread()))


def _without_test_clusters(own: OwnCluster) -> OwnCluster:
    return without_servers(own, _test_servers()) if own.servers else own


def _test_servers() -> set[Endpoint]:
    return {server for block in _state.blocks if block.kubeconfig for server in servers_in(str(block.kubeconfig))}


def _update() -> None:
    is_guarding = any(block.is_guarding for block in _state.blocks)
    launcher.set_targets([block.target for block in _state.blocks if block.target and is_guarding])
    own = _without_test_clusters(merged(block.own for block in _state.blocks))
    if is_guarding and own.servers:
        own = own._replace(report=str(_folder() / _REPORT))
        if _state.guard is None or _state.guard.own != own:
            _hooks().wrap_libraries()
            wrap(threading.Thread, 'start', _start_thread)
            _state.guard = Guard(own, _refuse, partial(_safe_environment, own=own))
            set_variables(variables.with_guard(os.environ, own), variables.NAMES)
            _cut_open_connections()
    elif _state.guard:
        _state.guard = None
        set_variables(variables.without_guard(os.environ) | _inherited(), variables.NAMES)


@cache
def _hooks() -> GuardHooks:
    from multiprocessing.context import ForkServerProcess  # noqa: PLC0415 — only if the user has a cluster

    _inherited()
    process: Any = ForkServerProcess
    process._Popen = staticmethod(partial(_start_worker, process._Popen))
    return GuardHooks(_current)


@cache
def _inherited() -> dict[str, str]:
    """The variables of a guard that the parent of this process has given it."""
    return {name: os.environ[name] for name in variables.NAMES} if os.environ.keys() >= {*variables.NAMES} else {}


def _folder() -> Path:
    """The folder of the report and the dead end. It stays as long as the process, and so as its threads."""
    if _state.folder is None or not _state.folder.exists():
        cleanup = ExitStack()
        _state.folder = cleanup.enter_context(test_folder())
        atexit.register(_close_in, os.getpid(), cleanup)
        children.write_dead_end(_state.folder / 'kubeconfig', str(_state.folder / _REPORT))
    return _state.folder


def _close_in(pid: int, cleanup: ExitStack) -> None:
    if os.getpid() == pid:  # a fork inherits the functions of atexit
        cleanup.close()


def _cut_open_connections() -> None:
    """End the kept connections that may lead to the user's cluster. A client's next request needs a new one."""
    own = own_cluster()
    if own:
        cuts.forget_closed()
        for connection in sockets.connections():
            if own.may_be_behind(connection.peer) and connection.peer not in _test_servers():
                cuts.cut(connection)


def _start_thread(start: Callable[[threading.Thread], None], thread: threading.Thread) -> None:
    guard = _current()
    if guard and thread.name != threads.NAME:  # those serve later tests too
        _state.of_threads[thread] = guard
        vars(thread)['run'] = partial(_run_thread, thread, guard, thread.run)
    start(thread)


def _run_thread(thread: threading.Thread, guard: Guard, run: Callable[[], None]) -> None:
    del vars(thread)['run']
    _of_context.set(guard)
    run()


# --- child processes


def _safe_environment(environment: Mapping[str, str], own: OwnCluster) -> dict[str, str]:
    """An environment that has the guard, and whose default is a test cluster or else the dead end."""
    if own.is_default_in(environment):
        # A thread that has outlived its test must not get the cluster of a later one.
        running = [block.kubeconfig for block in _state.blocks if block.kubeconfig and _state.guard]
        environment = child_environment(running[-1] if running else _folder() / 'kubeconfig', environment)
    return variables.with_guard(environment, own)


def _start_worker(from_server: Callable[[object], object], worker: object) -> object:
    """Start a worker of `forkserver` as `spawn` does, since a fork of the server has that one's old environment."""
    from multiprocessing.popen_spawn_posix import Popen  # noqa: PLC0415 — few tests have workers

    return Popen(worker) if own_cluster() else from_server(worker)  # type: ignore[arg-type]


def command_environment(environment: Mapping[str, str]) -> dict[str, str]:
    """The environment for a command that a test cluster starts."""
    own = own_cluster()
    return dict(environment) if own is None or environment.get(ALLOW_VARIABLE) else _safe_environment(environment, own)


def command_cover(environment: Mapping[str, str], folder: Path) -> Cover | None:
    """What makes `~/.kube/config` the test's kubeconfig for a command with a `command_environment`."""
    if os.environ.get(ALLOW_VARIABLE) or environment.get(ALLOW_VARIABLE):
        return None
    own = own_cluster()
    return children.cover_for(environment, own.files if own else (), folder)


def check_command(argv: list[str], environment: Mapping[str, str], cwd: str | None) -> None:
    """Check a command that another process is to start. Raises OwnClusterRefused."""
    guard = _current()
    if guard and own_cluster():
        guard.check_command(argv, environment, cwd)


# --- refusals


def _refuse(attempt: str) -> NoReturn:
    """Raise the error, and note the attempt, so that the test fails even if the code under test swallows it."""
    thread = threading.current_thread()
    origin = users_line(inspect.currentframe())
    attempt += f', at {origin}' if origin else ''
    attempt += '' if thread is threading.main_thread() else f', in the thread {thread.name!r}'
    error = OwnClusterRefused(with_advice(own_cluster_message([attempt])))
    with _state.lock:
        noted = _state.refusals if _state.guard else _state.late
        is_new = attempt not in noted and len(noted) < _REFUSALS_MAX
        if is_new:
            noted[attempt] = None
    if is_new and os.getpid() != _state.pid and (own := own_cluster()):  # a fork, as of multiprocessing
        own.report_refusal(attempt)
    if is_new and noted is _state.late:
        logging.getLogger('kubeling').error('a thread outlived its test cluster, and was refused %s', attempt)
    fail_operator(error)
    raise error


def raise_refusals(failure: BaseException | None = None) -> None:
    """Raise OwnClusterRefused if this process or a child was refused something since the last call.

    failure:  an error that is on its way. A refusal is its likely cause, and so takes its place.
    """
    __tracebackhide__ = True
    if not isinstance(failure, Exception | None):
        return
    cuts.explain(failure)
    with _state.lock:
        attempts = [*_state.refusals, *_take_refusals_of_children()]
        _state.refusals.clear()
    if attempts and not isinstance(failure, OwnClusterRefused):
        raise OwnClusterRefused(own_cluster_message(attempts)) from failure
    other_programs.raise_refusals(failure)


def take_late_refusals() -> list[str]:
    """The attempts of threads and processes whose test had ended."""
    with _state.lock:
        late = [*_state.late, *_take_refusals_of_children()]
        _state.late.clear()
    return list(dict.fromkeys(late))


def _take_refusals_of_children() -> list[str]:
    return children.take_refusals(str(_state.folder / _REPORT)) if _state.folder else []
