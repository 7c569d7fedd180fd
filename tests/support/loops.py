"""A pytest plugin that runs async tests and fixtures on the event loop of Kubeling's processes, which is uvloop's.

asyncio's loop treats sockets differently, for example after an error. Users get it in their own programs, in `kctl`
and under `Cluster()`. A test of the connections of such code has the mark `both_loops`.
The tests that use a cluster's fixture run on that cluster's loop instead; see `kubeling/pytest_plugin.py`.
"""

import asyncio
import signal
import socket
from collections.abc import Callable, Coroutine, Generator
from types import FrameType
from typing import Any

import pytest

from kcore.env.loop import Loop

LoopFactory = Callable[[], asyncio.AbstractEventLoop]


def run[T](main: Coroutine[Any, Any, T]) -> T:
    """`asyncio.run` on the loop of Kubeling's processes."""
    with asyncio.Runner(loop_factory=Loop) as runner:
        return runner.run(main)


async def receive_from(sock: socket.socket, size: int) -> tuple[bytes, Any]:
    """The next datagram of a socket, and its sender. uvloop lacks `sock_recvfrom`."""
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(sock, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(sock)
    return sock.recvfrom(size)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line('markers', "both_loops: an async test runs on uvloop, and again on asyncio's loop")


def pytest_asyncio_loop_factories(item: pytest.Item) -> dict[str, LoopFactory]:
    if item.get_closest_marker('both_loops'):
        return {'uvloop': Loop, 'asyncio': asyncio.SelectorEventLoop}
    return {'uvloop': Loop}


@pytest.fixture(scope='session')
def _asyncio_loop_factory(request: pytest.FixtureRequest) -> LoopFactory:
    """Replaces pytest-asyncio's fixture, which leaves the async fixtures of a synchronous test on asyncio's loop."""
    return getattr(request, 'param', Loop)


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer() -> Generator[None, object, object]:
    """Let a timeout end a test on uvloop, which only logs the errors of signal handlers, apart from exits."""
    result = yield
    fail = signal.getsignal(signal.SIGALRM)
    if not callable(fail):  # pytest-timeout uses a thread
        return result

    def on_alarm(number: int, frame: FrameType | None) -> None:
        try:
            fail(number, frame)
        except pytest.fail.Exception as failure:
            if isinstance(asyncio._get_running_loop(), Loop):
                raise SystemExit(failure.msg) from None
            raise

    signal.signal(signal.SIGALRM, on_alarm)
    return result
