"""Lets threads switch 500 times as often as usual, so that a race shows. Tests that start pytest load it with `-p`."""

import sys

import pytest


@pytest.fixture(autouse=True)
def _frequent_switches():
    before = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    yield
    sys.setswitchinterval(before)
