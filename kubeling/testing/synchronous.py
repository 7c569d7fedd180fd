"""The types of a cluster, its clock and its client in synchronous code, for editors and type checkers.

The objects themselves are `Portal`s. Each method takes its parameters and its docstring from the asynchronous one.
"""

import functools
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate

from kclient.api import Client
from kclient.kubeconfig import ClientConfig
from kcore.meta.objects import Obj
from kubeling.testing.access import Access
from kubeling.testing.calls import Calls
from kubeling.testing.clock import Clock
from kubeling.testing.faults import ApiFaults
from kubeling.testing.journal import Write
from kubeling.testing.machine import Machine
from kubeling.testing.nodes import Node
from kubeling.testing.parts import Snapshot
from kubeling.testing.processes.process import LogLine, Process
from kubeling.testing.stores import Store


def _like(method: Callable[..., Any]) -> Any:
    @functools.wraps(method)
    def declared(*_: object, **__: object) -> None:
        raise TypeError('this class is only a type; use `with Cluster() as cluster`')

    return declared


def _same[**P, T](method: Callable[Concatenate[Any, P], T]) -> Callable[Concatenate[Any, P], T]:
    return _like(method)  # type: ignore[no-any-return]


def _blocking[**P, T](
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    return _like(method)  # type: ignore[no-any-return]


def _with[**P, T](
    method: Callable[Concatenate[Any, P], AbstractAsyncContextManager[T]],
) -> Callable[Concatenate[Any, P], AbstractContextManager[T]]:
    return _like(method)  # type: ignore[no-any-return]


class SyncClock:
    virtual: bool
    now = _same(Clock.wall)
    wall = _same(Clock.wall)
    monotonic = _same(Clock.monotonic)
    set = _same(Clock.set)
    freeze = _same(Clock.freeze)
    advance = _blocking(Clock.advance)
    run_until = _blocking(Clock.run_until)


class SyncClient:
    config: ClientConfig
    server: str
    get = _blocking(Client.get)
    list = _blocking(Client.list)
    create = _blocking(Client.create)
    update = _blocking(Client.update)
    patch = _blocking(Client.patch)
    delete = _blocking(Client.delete)
    delete_collection = _blocking(Client.delete_collection)
    request = _blocking(Client.request)
    ask_release = _blocking(Client.ask_release)
    close = _blocking(Client.close)


class SyncProcess:
    log: list[LogLine]
    limits: list[str]
    refused: list[str]
    on_exit: list[Callable[[int], object]]
    starts: int
    pid: int
    returncode: int | None
    running: bool
    virtual: bool
    user: str
    pod: Obj | None
    address = _same(Process.address)
    kill = _same(Process.kill)
    stop = _blocking(Process.stop)
    restart = _blocking(Process.restart)
    wait = _blocking(Process.wait)


def _with_process[**P](
    method: Callable[Concatenate[Any, P], object],
) -> Callable[Concatenate[Any, P], AbstractContextManager[SyncProcess]]:
    return _like(method)  # type: ignore[no-any-return]


class SyncCluster:
    """A `Cluster` in a test without `async`: its methods block, and `with` replaces `async with`."""

    clock: SyncClock
    client: SyncClient
    faults: ApiFaults
    seed: int
    url: str
    kubeconfig: Path
    environment: dict[str, str]
    namespace: str
    nodes: Mapping[str, Node]
    stores: Mapping[str, Store]
    manager: Machine
    writes: Sequence[Write]
    calls: Calls

    apply = _blocking(Access.apply)
    get = _blocking(Access.get)
    list = _blocking(Access.list)
    patch = _blocking(Access.patch)
    delete = _blocking(Access.delete)
    logs = _blocking(Access.logs)
    kubectl = _blocking(Access.kubectl)

    eventually = _blocking(Access.eventually)
    never = _blocking(Access.never)
    caught_up = _blocking(Access.caught_up)
    settles = _blocking(Access.settles)
    record = _same(Access.record)
    budget = _same(Access.budget)
    no_leaks = _with(Access.no_leaks)
    allow_unmatched = _same(Access.allow_unmatched)

    run = _with_process(Access.run)
    issue_certificates = _blocking(Access.issue_certificates)
    isolated = _with(Access.isolated)
    image = _same(Access.image)  # type: ignore[arg-type]  # `**script` could have the key `self`
    snapshot = _same(Access.snapshot)

    if TYPE_CHECKING:  # their types differ, or they belong to `Cluster`, which imports this module

        def connect(self, user_agent: str) -> SyncClient: ...
        def fork(self, *, seed: int | None = None) -> AbstractContextManager[SyncCluster]: ...
        def restore(self, snapshot: Snapshot) -> None: ...
