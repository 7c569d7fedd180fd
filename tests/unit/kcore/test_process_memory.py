"""The memory of a process, as the tracer and the filters reach it."""

import ctypes
import os

import pytest

from kcore.tracing import system

pytestmark = pytest.mark.needs('linux')


def test_what_is_written_is_read_back_and_its_neighbours_stay():
    place = ctypes.create_string_buffer(b'abcdef')
    system.write_memory(os.getpid(), ctypes.addressof(place) + 2, b'XY')
    assert system.read_memory(os.getpid(), ctypes.addressof(place), 6) == b'abXYef'
