"""An ordinary user of rootless Podman, in namespaces that have no way out and leave nothing on the machine."""

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.lab.localcluster import OFFLINE
from tests.support.needs import which
from tests.support.platforms.docker import BASE, base_import

USER = 4243
ADDRESS = '198.51.100.1'
"""The address of the user's machine."""
MACHINE = f"""
set -e
busybox ip link set lo up
busybox ip address add {ADDRESS}/32 dev lo
for folder in /run /dev/shm /dev/net /var/tmp; do mount -t tmpfs tmpfs $folder; done
mknod -m 666 /dev/net/tun c 10 200
install -d -o {USER} -m 700 /run/user/{USER}
echo "ann:x:{USER}:{USER}::$PWD/home:/bin/sh" >passwd
echo ann:200000:65536 | tee subuid >subgid
for file in passwd subuid subgid; do mount --bind $file /etc/$file; done
mount --make-rshared /
echo ready
cat
"""
"""Gives the user what a distribution does. It is the first process of its namespace, and ends with its input."""
AS_USER = (f'--reuid={USER}', f'--regid={USER}', '--clear-groups')
READING_ALL = ('--inh-caps=+dac_read_search', '--ambient-caps=+dac_read_search')
"""The capability opens the checkout and its Python to `kctl`. Podman runs without it."""


@dataclass(frozen=True)
class PodmanUser:
    home: Path
    pid: int

    def run(self, *argv: str) -> str:
        """Run a command in the user's home, and return all that it prints."""
        spaces = f'/proc/{self.pid}/ns'
        enter = (which('nsenter'), f'--net={spaces}/net', f'--mount={spaces}/mnt', f'--pid={spaces}/pid_for_children')
        environment = {
            'HOME': str(self.home),
            'PATH': f'{self.home}/bin:{Path(sys.executable).parent}:/usr/bin:/usr/sbin',
            'XDG_RUNTIME_DIR': f'/run/user/{USER}',
            'KUBELING_BASE_IMAGE': BASE,
            **OFFLINE,
        }
        command = [*enter, 'setpriv', *AS_USER, *READING_ALL, 'env', '-C', self.home, *argv]
        done = subprocess.run(command, env=environment, input='', capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr


@contextlib.contextmanager
def user() -> Iterator[PodmanUser]:
    """A user whose Podman has its default settings and the image BASE."""
    argv = ['unshare', '--mount', '--net', '--pid', '--kill-child', '--mount-proc', 'sh', '-c', MACHINE]
    with tempfile.TemporaryDirectory(prefix='podman-') as name:
        folder = Path(name)
        folder.chmod(0o755)
        home = folder / 'home'
        program = home / 'bin' / 'podman'
        program.parent.mkdir(parents=True)
        # Debian 12 would choose the driver vfs, which copies all files for each layer.
        podman = f'{which("podman")} --storage-driver=overlay'
        program.write_text(f'#!/bin/sh\nexec setpriv --inh-caps=-all --ambient-caps=-all {podman} "$@"\n')
        program.chmod(0o755)
        os.chown(home, USER, USER)
        with subprocess.Popen(argv, cwd=name, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as machine:
            assert machine.stdout.readline() == b'ready\n'
            ann = PodmanUser(home, machine.pid)
            ann.run('podman', *base_import(folder))
            yield ann
