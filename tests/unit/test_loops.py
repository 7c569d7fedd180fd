"""Tests run on the event loop that Kubeling's processes have."""

import asyncio

import pytest

from kcore.env.loop import Loop
from tests.support import loops


async def running_loop():
    return asyncio.get_running_loop()


@pytest.fixture
async def loop_of_fixture():
    return await running_loop()


async def test_an_async_test_and_its_fixtures_run_on_the_shipped_loop(loop_of_fixture):
    assert type(loop_of_fixture) is Loop
    assert await running_loop() is loop_of_fixture


def test_the_fixtures_and_coroutines_of_a_synchronous_test_run_on_the_shipped_loop(loop_of_fixture):
    assert type(loop_of_fixture) is Loop
    assert type(loops.run(running_loop())) is Loop


@pytest.mark.both_loops
async def test_a_marked_test_and_its_fixtures_run_on_each_loop(request, loop_of_fixture):
    assert type(loop_of_fixture) is {'uvloop': Loop, 'asyncio': asyncio.SelectorEventLoop}[request.node.callspec.id]
    assert await running_loop() is loop_of_fixture
