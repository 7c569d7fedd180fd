"""Kubeling works on builds of Python that were compiled against old headers, as those of conda-forge and uv are."""

import os
import re
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcore import linux
from kingress.routing import certificates
from knode.node.linux import host
from knode.runtime import remains
from kubeling.packages import PACKAGES
from tests.support.paths import ROOT

LACKING = {
    'os': r'memfd_create|pidfd_open|copy_file_range|P_PIDFD|MFD_\w+|RWF_\w+',
    'signal': 'pidfd_send_signal',
    'socket': 'IPPROTO_MPTCP|SO_INCOMING_CPU|TCP_NOTSENT_LOWAT',
    'fcntl': r'F_\w+_SEALS|F_SEAL_\w+',
    'select': 'EPOLLEXCLUSIVE',
    'mmap': 'MADV_FREE',
}
"""What Debian's build of Python has and conda-forge's has not, without the names for Bluetooth and other buses."""
USE = re.compile('|'.join(rf'\b{module}(\.| import .*\b)({names})\b' for module, names in LACKING.items()))


@pytest.fixture(autouse=True)
def lacking_build(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (os, signal):
        for name in filter(re.compile(LACKING[module.__name__]).fullmatch, dir(module)):
            monkeypatch.delattr(module, name)


@pytest.fixture
def child() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([sys.executable, '-S', '-c', 'import os; os.read(0, 1)'], stdin=subprocess.PIPE) as made:
        yield made


def test_no_code_uses_a_function_that_conda_and_uv_builds_of_python_lack() -> None:
    assert USE.search('os.pidfd_open(1)')
    assert USE.search('from os import close, memfd_create')
    files = [path for folder in (*PACKAGES, 'bench', 'scripts', 'tests') for path in (ROOT / folder).rglob('*.py')]
    files.remove(Path(__file__).resolve())
    assert {str(path): found[0] for path in files if (found := USE.search(path.read_text()))} == {}


def test_a_memory_file_is_on_no_disk_and_is_not_inherited() -> None:
    with open(linux.memory_file('name'), 'rb') as file:
        assert os.readlink(f'/proc/self/fd/{file.fileno()}') == '/memfd:name (deleted)'
        assert not os.get_inheritable(file.fileno())


def test_a_process_is_signalled_and_awaited_through_its_descriptor(child: subprocess.Popen[bytes]) -> None:
    with open(linux.open_process(child.pid), 'rb') as process:
        ended = select.poll()
        ended.register(process, select.POLLIN)
        assert not ended.poll(0)
        linux.signal_process(process.fileno(), signal.SIGTERM)
        assert child.wait() == -signal.SIGTERM
        assert ended.poll(0)
        with pytest.raises(ProcessLookupError):
            linux.signal_process(process.fileno(), signal.SIGTERM)


def test_linux_calls_are_refused_on_another_system(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, 'platform', 'darwin')
    with pytest.raises(OSError, match='needs Linux'):
        linux.open_process(os.getpid())


def test_the_ingress_loads_a_certificate() -> None:
    pair = certificates.self_signed('site', ['site.test'])
    assert certificates.load(pair) is certificates.load(pair)


def test_an_abandoned_shim_is_killed(child: subprocess.Popen[bytes]) -> None:
    assert remains.end_all([{'pid': child.pid, 'start_ticks': host.start_ticks(child.pid), 'own_pids': True}]) == 1
    assert child.wait() == -signal.SIGKILL


def test_a_large_block_gets_pages_of_its_own_although_a_larger_one_was_freed() -> None:
    script = """
import ctypes, sys
from kcore import linux
libc = ctypes.CDLL(None)
libc.malloc.restype = ctypes.c_size_t
if sys.argv[1] == 'memory':
    linux.prefer_memory_to_speed()
bytearray(4 << 20)
print(libc.malloc(256 << 10) > libc.malloc(1024) + (1 << 30))
"""
    argv = [sys.executable, '-c', script]
    apart = [subprocess.check_output([*argv, prefer], cwd=ROOT, text=True).strip() for prefer in ('speed', 'memory')]
    assert apart == ['False', 'True']
