"""The named locks between the agents of a machine."""

import asyncio

import pytest

from knode.images.layers import lock

pytestmark = pytest.mark.needs('linux')

UNKNOWN_COMMAND = 9999


@pytest.mark.parametrize('probe', [lock.F_OFD_GETLK, UNKNOWN_COMMAND], ids=['Linux', 'an older gVisor'])
async def test_a_lock_keeps_out_only_the_next_holder_of_the_same_name(tmp_path, monkeypatch, probe):
    monkeypatch.setattr(lock, 'F_OFD_GETLK', probe)
    order = []

    async def take(name):
        async with lock.held(tmp_path / 'lock', name):
            order.append(name)

    async with lock.held(tmp_path / 'lock', 'same'):
        same, other = (asyncio.ensure_future(take(name)) for name in ('same', 'other'))
        await other
        order.append('released')
    await same
    assert order == ['other', 'released', 'same']
