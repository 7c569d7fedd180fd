"""A connection in the reserve of descriptors lasts only while it is busy."""

import asyncio
from unittest.mock import Mock

from kcore.env.accepting import shed_when_idle
from tests.lab.waiting import until


async def test_a_connection_in_the_reserve_is_ended_once_it_is_idle_and_has_sent_everything(monkeypatch):
    monkeypatch.setattr('kcore.env.accepting.RESERVE_S', 0)
    transport = Mock(asyncio.Transport, **{'is_closing.return_value': False})
    transport.get_extra_info().fileno.return_value = 3
    assert not shed_when_idle(transport, bool)
    transport.get_extra_info().fileno.return_value = 1 << 30
    transport.get_write_buffer_size.side_effect = [10, 0]
    is_busy = Mock(side_effect=[True, False, False])
    assert shed_when_idle(transport, is_busy)
    await until(lambda: transport.abort.called)
    assert is_busy.call_count == 3


async def test_a_closing_connection_in_the_reserve_is_ended_although_it_has_unsent_data(monkeypatch):
    monkeypatch.setattr('kcore.env.accepting.RESERVE_S', 0)
    transport = Mock(asyncio.Transport, **{'is_closing.return_value': True, 'get_write_buffer_size.return_value': 10})
    transport.get_extra_info().fileno.return_value = 1 << 30
    assert shed_when_idle(transport, lambda: True)
    await until(lambda: transport.abort.called, every_s=0)
