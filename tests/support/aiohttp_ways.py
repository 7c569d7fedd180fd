"""A fixture that runs a test of the client with aiohttp's internals, and again without them."""

import pytest

from kcore.env import aiohttp_internals


@pytest.fixture(params=[pytest.param('internals', marks=pytest.mark.needs('tested-aiohttp')), 'public'])
def aiohttp_way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.setattr(aiohttp_internals, 'ALLOWED', request.param == 'internals')
    return str(request.param)
