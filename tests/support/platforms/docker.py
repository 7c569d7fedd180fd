"""A Docker engine in a network namespace that has no way out, and a base image made of this machine's files."""

import contextlib
import importlib.metadata
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.lab.waiting import until_sync
from tests.support.needs import which
from tests.support.paths import ROOT

BASE = 'localhost/python:test'
DAEMON = """
busybox ip link set lo up && mount -t tmpfs tmpfs /run && echo '{}' >daemon.json &&
exec dockerd --config-file daemon.json --data-root "$PWD/data" --host "unix://$PWD/socket" --iptables=false >log 2>&1
"""


@dataclass(frozen=True)
class Docker:
    folder: Path
    """A directory that every user can enter. It is deleted with the engine."""
    pid: int

    @property
    def client(self) -> str:
        """The client that belongs to the daemon. The PATH may have another one."""
        return str(Path(which('dockerd')).resolve().parents[1] / 'bin' / 'docker')

    @property
    def environment(self) -> dict[str, str]:
        return {'DOCKER_HOST': f'unix://{self.folder}/socket'}

    @property
    def in_network(self) -> tuple[str, ...]:
        """The command that runs another where the ports are published."""
        return which('nsenter'), f'--net=/proc/{self.pid}/ns/net'

    def run(self, *argv: str) -> str:
        environment = {'HOME': str(self.folder), **self.environment}
        done = subprocess.run([self.client, *argv], env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@contextlib.contextmanager
def engine() -> Iterator[Docker]:
    """A running engine with its default settings, and with the image BASE."""
    argv = ['setpriv', '--pdeathsig=TERM', 'unshare', '--mount', '--net', 'sh', '-c', DAEMON]
    with tempfile.TemporaryDirectory(prefix='docker-') as name, subprocess.Popen(argv, cwd=name) as daemon:
        docker = Docker(Path(name), daemon.pid)
        try:
            docker.folder.chmod(0o755)
            importing = base_import(docker.folder)
            until_sync((docker.folder / 'log').read_text, lambda log: 'API listen' in log, within_s=90)
            docker.run(*importing)
            yield docker
        finally:
            daemon.terminate()


def base_import(folder: Path) -> tuple[str, ...]:
    """Write the files of the image BASE, and return the arguments with which an engine imports them."""
    root = folder / 'root'
    _fill(root)
    subprocess.run(['tar', '-C', root, '-cf', f'{root}.tar', '.'], check=True)
    return 'import', '--change=ENV PATH=/usr/local/venv/bin:/bin', f'{root}.tar', BASE


def _fill(root: Path) -> None:
    """Make a root with BusyBox, this Python, pip and the locked dependencies."""
    python = Path(sys.executable).resolve()
    library = Path(os.__file__).parent
    unneeded = shutil.ignore_patterns('site-packages', 'test', 'config-*', 'idlelib', 'sitecustomize.py')
    shutil.copytree(library, f'{root}{library}', ignore=unneeded, ignore_dangling_symlinks=True)
    venv = root / 'usr/local/venv'
    site = venv / Path(sysconfig.get_path('purelib')).relative_to(sys.prefix)
    binaries = [python, *library.glob('lib-dynload/*.so')]
    for name in ('pip', *re.findall(r'^([\w.-]+)==', (ROOT / 'requirements.lock').read_text(), re.MULTILINE)):
        for distribution in importlib.metadata.distributions(name=name):  # a marker may exclude it
            binaries += [file.locate() for file in distribution.files if file.suffix == '.so']
            for top in {file.parts[0] for file in distribution.files} - {'..', '__pycache__'}:
                _copy(Path(distribution.locate_file(top)), site / top)
    linked = subprocess.run(['ldd', *binaries], capture_output=True, text=True, check=True).stdout
    for file in {str(python), *re.findall(r'(/\S+) \(0x', linked)}:
        _copy(Path(file), Path(f'{root}{os.path.normpath(file)}'))
    (venv / 'bin').mkdir()
    (venv / 'bin/python3').symlink_to(python)
    (venv / 'pyvenv.cfg').write_text(f'home = {python.parent}\ninclude-system-site-packages = false\n')
    _copy(Path(which('busybox')), root / 'bin/busybox')
    subprocess.run([root / 'bin/busybox', '--install', root / 'bin'], check=True)
    (root / 'tmp').mkdir(exist_ok=True)
    (root / 'tmp').chmod(0o1777)


def _copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir():
        shutil.copytree(source, target, dirs_exist_ok=True)
    else:
        shutil.copy2(source, target)
