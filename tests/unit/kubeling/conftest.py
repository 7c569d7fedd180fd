"""The fixtures of the tests in this folder."""

import pytest

from kubeling.cluster.settings import network
from tests.support.kubeling.fixtures import base

__all__ = ['base']


@pytest.fixture(autouse=True)
def _without_private_addresses(monkeypatch):
    """The trial of the kernel needs a process, and its result depends on the machine."""
    monkeypatch.setattr(network, 'obstacle', lambda _: 'this is a unit test')
