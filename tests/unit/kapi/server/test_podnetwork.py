"""The API server's connections to pods through their agents."""

from unittest.mock import AsyncMock, Mock

import pytest

from kapi.server import podnetwork


async def test_an_agent_that_does_not_answer_in_time_is_worded_as_by_go(monkeypatch):
    monkeypatch.setattr(podnetwork.switching, 'dial_upgrade', AsyncMock(side_effect=TimeoutError))
    with pytest.raises(OSError, match=r'its node did not answer: i/o timeout$'):
        await podnetwork.PodNetwork(Mock(), Mock(), 'default/web', 'http').dial(80)
