"""The calls of Linux that other systems lack."""

import ctypes
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from kcore import linux

PR_GET_PDEATHSIG = 2


@pytest.mark.needs('linux')
def test_a_helper_gets_sigcont_when_its_parent_ends():
    def asked_in_this_thread() -> int:
        linux.resume_when_orphaned()
        number = ctypes.c_int()
        ctypes.CDLL(None).prctl(PR_GET_PDEATHSIG, ctypes.byref(number))
        return number.value

    with ThreadPoolExecutor() as pool:
        assert pool.submit(asked_in_this_thread).result() == signal.SIGCONT


@pytest.mark.needs('linux')
def test_linux_syncs_the_file_system_of_a_descriptor():
    with pytest.raises(OSError, match='Bad file descriptor'):
        linux.sync_file_system(-1)


def test_another_system_syncs_all_file_systems(monkeypatch):
    monkeypatch.setattr(sys, 'platform', 'darwin')
    monkeypatch.setattr(os, 'sync', sync := Mock())
    linux.sync_file_system(-1)
    sync.assert_called_once_with()
