"""Simulated machines are separate, lose their cables, and leave nothing behind."""

import socket
import subprocess
import sys

import psutil
import pytest

from kubeling.cluster.directory.processes import wait_for_exit
from tests.lab.machines import Lab
from tests.support.paths import ROOT

pytestmark = pytest.mark.needs('lab')


def test_a_machine_is_reachable_only_with_its_cable_and_again_after_a_reboot(tmp_path):
    def connect(timeout):
        with km1.network():
            listener = socket.create_server((km1.address, 0))
        with listener, km2.network():
            socket.create_connection(listener.getsockname(), timeout).close()

    with Lab(tmp_path) as lab:
        km1 = lab.machine()
        km2 = lab.machine(link=1)
        assert km1.run('sh', '-c', 'hostname; getent hosts km2').stdout.split() == ['km1', km2.address, 'km2']
        connect(30)
        km1.pull_cable()
        with pytest.raises(OSError, match=r'timed out|No route'):
            connect(0.2)
        km1.restore_cable()
        connect(30)
        sleeper = km1.start('sleep', '1000')
        km1.kill()
        assert sleeper.returncode
        km1.boot()
        connect(30)


def test_a_reboot_disconnects_a_network_that_the_kernel_has_not_freed_yet(tmp_path):
    with Lab(tmp_path) as lab:
        km1 = lab.machine()
        with open(f'/proc/{km1.pid}/ns/net'):  # this keeps the old network, as a busy kernel does
            km1.kill()
            km1.boot()
            cables = lab.outside.run('ip', '-oneline', 'link', 'show', 'master', 'br0').stdout.splitlines()
    assert len(cables) == 1


def test_a_lab_ends_when_its_owner_is_killed(tmp_path):
    program = (
        'import pathlib, sys; from tests.lab.machines import Lab\n'
        'with Lab(pathlib.Path(sys.argv[1])) as lab: lab.machine().start("sh", "-c", "echo; sleep 1000").wait()'
    )
    with subprocess.Popen([sys.executable, '-c', program, tmp_path], cwd=ROOT, stdout=subprocess.PIPE) as owner:
        assert owner.stdout.readline()
        processes = psutil.Process(owner.pid).children(recursive=True)
        owner.kill()
    assert wait_for_exit(processes, 30) == []
