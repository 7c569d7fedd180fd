"""Fixtures for all tests of `kubeling`."""

from collections.abc import Iterator

import pytest

from tests.support.ports import port_base


@pytest.fixture
def base() -> Iterator[int]:
    """A port base whose ports and addresses no other test has."""
    with port_base() as reserved:
        yield reserved
