"""Watchers of descriptors, on both loops and without epoll."""

import asyncio
import contextvars
import os
import select
import socket

import pytest

from kcore.env.readiness import (
    ERROR,
    HANG_UP,
    READABLE,
    WRITABLE,
    ReadinessWatcher,
    wait_readable,
    wait_writable,
    watch_readable,
)
from tests.support.tcp_steps import direct_connection, reset

pytestmark = pytest.mark.both_loops


async def turns(count=5):
    for _ in range(count):
        await asyncio.sleep(0)


async def next_events(seen, count):
    return [await seen.get() for _ in range(count)]


@pytest.fixture
def pair():
    near, far = direct_connection()
    near.setblocking(False)
    with near, far:
        yield near, far


async def test_a_reader_gets_the_data_and_then_the_reset_that_came_with_them(pair):
    near, far = pair
    far.send(b'ab')
    reset(far)
    seen = asyncio.Queue()

    def read():
        try:
            seen.put_nowait(near.recv(1))
        except ConnectionResetError:
            seen.put_nowait('reset')
            watcher.close()

    watcher = watch_readable(near, read)
    assert await next_events(seen, 3) == [b'a', b'b', 'reset']


async def test_a_reader_of_datagrams_goes_on_after_a_refusal():
    with socket.socket(type=socket.SOCK_DGRAM) as near, socket.socket(type=socket.SOCK_DGRAM) as far:
        near.setblocking(False)
        far.bind(('127.0.0.1', 0))
        far.connect(far.getsockname())  # so that it refuses others
        near.connect(far.getsockname())
        seen = asyncio.Queue()

        def read():
            try:
                seen.put_nowait(near.recv(10))
            except ConnectionRefusedError:
                seen.put_nowait('refused')

        watcher = watch_readable(near, read)
        near.send(b'?')
        assert await seen.get() == 'refused'
        far.connect(near.getsockname())
        far.send(b'!')
        assert await seen.get() == b'!'
        watcher.close()


@pytest.mark.needs('linux')
async def test_a_watcher_that_wants_nothing_hears_of_a_reset_once(pair):
    near, far = pair
    seen = asyncio.Queue()
    watcher = ReadinessWatcher(near, seen.put_nowait, 0)
    far.send(b'a')
    await turns()
    reset(far)
    assert await seen.get() == ERROR | HANG_UP
    await turns()
    watcher.close()
    assert seen.empty()


@pytest.mark.parametrize('has_epoll', [True, False])
async def test_a_watcher_is_called_for_what_it_wants_until_it_is_closed(pair, monkeypatch, has_epoll):
    near, far = pair
    if not has_epoll:
        monkeypatch.delattr(select, 'epoll', raising=False)
    far.send(b'a')
    await wait_readable(near)
    seen = set()
    watcher = ReadinessWatcher(near, seen.add, READABLE)
    for wanted in (READABLE, WRITABLE, 0, READABLE):
        watcher.want(wanted)
        await turns()
        assert seen == {wanted} - {0}
        seen.clear()
    watcher.close()
    watcher.close()
    watcher.want(WRITABLE)
    await turns()
    assert not seen


async def test_a_new_descriptor_does_not_get_the_events_of_a_closed_one_with_its_number():
    pipes = [os.pipe() for _ in range(3)]
    idle = pipes[2][0]
    seen = []

    def replace_both():
        seen.append('replaced')
        for number, (read, _) in enumerate(pipes[:2]):
            watchers[number].close()
            os.dup2(idle, read)
            watchers[number] = watch_readable(read, lambda: seen.append('stale'))

    lasting = watch_readable(idle, lambda: seen.append('idle'))
    watchers = [watch_readable(read, replace_both) for read, _ in pipes[:2]]
    for _, write in pipes[:2]:
        os.write(write, b'a')
    await turns()
    for watcher in (lasting, *watchers):
        watcher.close()
    for ends in pipes:
        os.close(ends[0])
        os.close(ends[1])
    assert seen == ['replaced']


async def test_a_failing_callback_is_reported_and_each_runs_in_its_own_context(pair):
    owner = contextvars.ContextVar('owner')
    seen = asyncio.Queue()
    asyncio.get_running_loop().set_exception_handler(lambda _, report: seen.put_nowait(str(report['exception'])))

    def fail(_events):
        watchers.pop(owner.get()).close()
        raise ValueError(owner.get())

    watchers = {}
    for name, sock in zip(('near', 'far'), pair, strict=True):
        owner.set(name)
        watchers[name] = ReadinessWatcher(sock, fail, WRITABLE)
    assert sorted(await next_events(seen, 2)) == ['far', 'near']


async def test_the_waits_end_after_a_reset(pair):
    near, far = pair
    waiting = asyncio.ensure_future(wait_readable(near))
    await turns()
    assert not waiting.done()
    reset(far)
    await waiting
    await wait_writable(near)
