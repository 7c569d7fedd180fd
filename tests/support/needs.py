"""What tests can need beyond Python, how each is found, and the command that provides it.

A test declares its needs with `@pytest.mark.needs('nginx', 'root')`. `tests/support/skipping.py` acts on the marks.
"""

import functools
import os
import platform
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

ADMINISTRATORS_PATH = '/usr/local/sbin:/usr/sbin:/sbin'
"""Debian keeps servers and `mkfs` here, and leaves these folders out of an ordinary user's PATH."""


@dataclass(frozen=True)
class Need:
    probe: Callable[[], object]
    remedy: str
    program: bool = False
    """Whether the need can be installed, in which case CI must have it."""
    packages: tuple[str, ...] = ()
    """The Debian packages that provide the need."""


def which(program: str) -> str | None:
    return shutil.which(program, path=f'{os.environ.get("PATH", os.defpath)}:{ADMINISTRATORS_PATH}')


def debian(packages: str, *files: str) -> Need:
    """A need that Debian packages provide. `files` are names of programs, or absolute paths."""

    def probe() -> bool:
        return all(Path(file).exists() if file.startswith('/') else which(file) for file in files)

    return Need(probe, f'sudo apt-get install {packages}', program=True, packages=tuple(packages.split()))


def _succeeds(*argv: str) -> bool:
    return bool(shutil.which(argv[0])) and subprocess.run(argv, capture_output=True, check=False).returncode == 0


@functools.cache
def kubectl_minor() -> int:
    """The minor version of the kubectl on the PATH, or 0 if there is none."""
    if not shutil.which('kubectl'):
        return 0
    argv = ['kubectl', f'--kubeconfig={os.devnull}', 'version', '--client']  # Google's build asks the current cluster
    version = re.search(r'v1\.(\d+)', subprocess.run(argv, capture_output=True, text=True, check=False).stdout)
    return int(version[1]) if version else 0


UNSHARE = """
import ctypes, os, sys
libc = ctypes.CDLL(None)
if os.geteuid() == 0:
    os.setgid(65534), os.setuid(65534)
sys.exit(libc.unshare(0x10000000 | 0x20000) or libc.mount(None, b'/', None, 0x44000, None))
"""
"""An ordinary user makes a user and a mount namespace, and uses its rights there, which AppArmor may refuse."""


def _user_namespaces() -> bool:
    return _succeeds(sys.executable, '-c', UNSHARE)


def _lab() -> bool:
    from tests.lab.machines import unavailable

    return not unavailable()


def _chromium() -> bool:
    from tests.lab.browser import CHROMIUM

    return CHROMIUM is not None


def _tested_aiohttp() -> bool:
    from kcore.env import aiohttp_internals

    return aiohttp_internals.ALLOWED


def _linux(*version: int) -> bool:
    return tuple(int(part) for part in platform.release().partition('-')[0].split('.')[:2]) >= version


def _landlock(version: int) -> bool:
    from knode.node.linux import landlock

    return sys.platform == 'linux' and landlock.version() >= version


def _control_groups() -> bool:
    return any(os.access(f'/sys/fs/cgroup/{file}', os.W_OK) for file in ('memory/tasks', 'cgroup.subtree_control'))


def _cgroups_v2() -> bool:
    return any(os.access(f'/sys/fs/cgroup/{folder}/cgroup.subtree_control', os.W_OK) for folder in ('.', 'unified'))


def _history() -> bool:
    return _succeeds('git', '-C', str(Path(__file__).parent), 'cat-file', '-e', '7cb9d41')


NEEDS: dict[str, Need] = {
    'linux': Need(lambda: sys.platform == 'linux', 'run the tests on Linux, or in a container'),
    'root': Need(lambda: os.geteuid() == 0, 'sudo ./scripts/test --full'),
    'userns': Need(_user_namespaces, 'allow user namespaces: see docs/run/containers.md'),
    'linux-6.12': Need(lambda: _linux(6, 12) and Path('/proc/self/sched').exists(), 'boot Linux 6.12 or later'),
    'landlock': Need(lambda: _landlock(1), 'boot a kernel with Landlock among its security modules'),
    'landlock-9': Need(lambda: _landlock(9), 'boot Linux 7.1 or later, with Landlock'),
    'autogroups': Need(Path('/proc/self/autogroup').exists, 'boot a kernel with CONFIG_SCHED_AUTOGROUP'),
    'machine-id': Need(Path('/etc/machine-id').exists, 'create the file /etc/machine-id'),
    'boot-id': Need(Path('/proc/sys/kernel/random/boot_id').exists, 'run the tests on Linux, outside gVisor'),
    'low-ports': Need(
        lambda: int(Path('/proc/sys/net/ipv4/ip_unprivileged_port_start').read_text()) > 80,
        'sudo sysctl -w net.ipv4.ip_unprivileged_port_start=1024',
    ),
    'cgroups': Need(_control_groups, 'run as root where /sys/fs/cgroup is writable'),
    'cgroups-v1': Need(lambda: os.access('/sys/fs/cgroup/pids', os.W_OK), 'boot with control groups of version 1'),
    'cgroups-v2': Need(_cgroups_v2, 'run as root where cgroup v2 is mounted and writable'),
    'linux-headers': debian('linux-libc-dev', '/usr/include/x86_64-linux-gnu/asm/unistd_64.h'),
    'mount': debian('mount', 'mount'),
    'tested-aiohttp': Need(_tested_aiohttp, 'install the aiohttp of requirements.lock'),
    'history': Need(_history, 'git fetch --unshallow'),
    'lab': Need(
        _lab, 'sudo apt-get install iproute2, and allow network namespaces', program=True, packages=('iproute2',)
    ),
    'binutils': debian(
        'binutils-x86-64-linux-gnu binutils-aarch64-linux-gnu', 'x86_64-linux-gnu-as', 'aarch64-linux-gnu-as'
    ),
    'busybox': debian('busybox-static', 'busybox'),
    'chromium': Need(_chromium, 'sudo apt-get install chromium', program=True, packages=('chromium',)),
    'curl': debian('curl', 'curl'),
    'docker': debian('docker.io', 'dockerd'),
    'docker-registry': debian('docker-registry', 'docker-registry'),
    'e2fsprogs': debian('e2fsprogs', 'mkfs.ext4'),
    'etcd': debian('etcd-server etcd-client', 'etcd', 'etcdctl'),
    'faketime': debian('faketime', 'faketime'),
    'git': debian('git', 'git'),
    'gosu': debian('gosu', 'gosu'),
    'h2load': debian('nghttp2-client', 'h2load'),
    'helm': Need(lambda: which('helm'), 'put helm on the PATH: https://helm.sh/docs/intro/install/', program=True),
    'ip': debian('iproute2', 'ip'),
    'java': debian('default-jre-headless', '/usr/bin/java'),
    'kube-apiserver': Need(
        lambda: shutil.which('kube-apiserver'),
        'micromamba create -p DIR -c conda-forge kubernetes-server=1.33.4 etcd, and add DIR/bin to the PATH',
        program=True,
    ),
    'kubectl': Need(
        lambda: kubectl_minor() >= 34,
        'put kubectl 1.34 or later on the PATH: https://kubernetes.io/docs/tasks/tools/',
        program=True,
    ),
    # CI does without it, because its kubectl is conda-forge's 1.34.
    'kubectl-1.37': Need(lambda: kubectl_minor() >= 37, 'put kubectl 1.37 on the PATH'),
    'loop-devices': Need(lambda: os.access('/dev/loop-control', os.W_OK), 'run as root where /dev/loop-control exists'),
    'mariadb': debian('mariadb-server', 'mariadbd'),
    'nginx': debian('nginx-light', 'nginx'),
    'node': debian('nodejs', 'node'),
    # CI does without Podman, which other tests would find on the PATH and use as the machine's engine.
    'podman': Need(lambda: which('podman'), 'sudo apt-get install podman uidmap slirp4netns'),
    'postgres': debian('postgresql-15', '/usr/lib/postgresql/15/bin/postgres'),
    'prometheus': debian('prometheus', 'prometheus'),
    'proot': debian('proot', 'proot'),
    'redis': debian('redis-server', 'redis-server'),
    'runsc': debian('runsc', 'runsc'),
    'skopeo': debian('skopeo', 'skopeo'),
    'strace': debian('strace', 'strace'),
    'systemd': debian('systemd', 'systemd-analyze'),
    'uml': debian(
        'user-mode-linux xfsprogs e2fsprogs gcc libc6-dev',
        *('linux.uml', 'mkfs.xfs', 'mkfs.ext4', 'gcc', '/usr/include/elf.h'),
    ),
    'tun': Need(Path('/dev/net/tun').exists, 'sudo modprobe tun'),
    'util-linux': debian('util-linux', 'setpriv', 'su', 'nsenter', 'chroot'),
    'valgrind': debian('valgrind', 'valgrind'),
    'wordpress': debian('wordpress', '/usr/share/wordpress'),
    'wrk': debian('wrk', 'wrk'),
}


@functools.cache
def is_met(name: str) -> bool:
    return bool(NEEDS[name].probe())


def is_fatal(name: str) -> bool:
    """Whether the lack of this need fails a test instead of skipping it."""
    return NEEDS[name].program and os.environ.get('CI') == 'true'


def complaint(name: str) -> str:
    return f'needs {name}: {NEEDS[name].remedy}'


def missing_packages() -> list[str]:
    """The Debian packages that `--full` lacks on this machine."""
    return sorted({package for name, need in NEEDS.items() for package in need.packages if not is_met(name)})


if __name__ == '__main__':
    print(*missing_packages())
