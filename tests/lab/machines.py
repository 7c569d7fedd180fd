"""A network of simulated machines, for tests, chaos runs and benchmarks. Needs root, iproute2 and util-linux.

    with Lab(folder) as lab:
        km1, km2 = lab.machine(), lab.machine()
        km1.run('hostname')
        km2.pull_cable()

A machine has its own network, mount, UTS and PID namespaces. Its cable leads to a bridge in the machine `outside`,
which has no connection to the host's network. No namespace has a name, so labs do not collide. Each machine's init
reads a pipe from this process, so the kernel removes the whole lab when this process ends, even by SIGKILL.
"""

import contextlib
import ctypes
import functools
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Self

import psutil

from tests.support.paths import ROOT

PATH = f'{Path(sys.executable).parent}:{os.environ.get("PATH", os.defpath)}:/usr/sbin:/sbin'
UNSHARE = ('unshare', '--net', '--mount', '--uts', '--pid', '--fork', '--kill-child', '--mount-proc')
INIT = """
hostname "$1"
ip link set lo up
mount -t tmpfs tmpfs /dev/shm
mount --bind "$2/hosts" /etc/hosts
mount --bind "$2/resolv.conf" /etc/resolv.conf
[ ! -d /run/systemd ] || mount -t tmpfs tmpfs /run/systemd
echo booted
cat
exit
"""
"""A machine's init process. The shell reaps orphans while it waits for `cat`."""
OUTSIDE = 200
"""Last octet of the addresses of the machine `outside`."""
CLONE_NEWNET = 0x40000000


class LabError(Exception):
    """A command on a machine failed."""


@functools.cache
def unavailable() -> str:
    """Why this host cannot run a lab; empty if it can."""
    missing = [name for name in ('ip', 'unshare', 'nsenter') if not shutil.which(name, path=PATH)]
    if missing:
        return f'simulated machines need {", ".join(missing)}'
    script = 'ip link add br0 type bridge && ip link add v0 type veth'
    done = subprocess.run([*UNSHARE, 'sh', '-c', script], env={'PATH': PATH}, capture_output=True, check=False)
    return f'cannot create network namespaces: {done.stderr.decode().strip()}' if done.returncode else ''


class Process(subprocess.Popen[str]):
    """A command on a machine. Signals go to the command, because `nsenter` does not forward them."""

    def send_signal(self, sig: int) -> None:
        if self.poll() is None:
            with contextlib.suppress(psutil.NoSuchProcess):
                wrapper = psutil.Process(self.pid)
                for process in wrapper.children() or [wrapper]:
                    process.send_signal(sig)
                if sig in (signal.SIGCONT, signal.SIGKILL):  # nsenter stops itself when its child stops
                    wrapper.resume()


class Machine:
    def __init__(self, lab: Lab, name: str, number: int, link: int) -> None:
        self._lab = lab
        self._number = number
        self._link = link
        self.name = name
        self.address = f'10.99.{link}.{number}'
        self.home = lab.folder / name
        """Working directory and HOME of its commands. It survives `kill`."""
        self._holder: subprocess.Popen[bytes] | None = None
        self._init: psutil.Process | None = None
        self._started: list[Process] = []
        self._port = ''
        self.home.mkdir(parents=True, exist_ok=True)

    def __repr__(self) -> str:
        return self.name

    def data(self, folder: str = '.kubeling') -> Path:
        """The data directory for which this folder of its home stands. It may have been removed."""
        for record in self.home.glob('.local/share/kubeling/projects/*/.folder'):
            if Path(record.read_text().strip()).name == folder:
                return record.with_name(self.name if folder == '.kubeling' else folder.lstrip('.'))
        return self.home / folder

    @property
    def pid(self) -> int:
        """The pid of the machine's init, as the host sees it."""
        assert self._init is not None, f'{self.name} is off'
        return self._init.pid

    def boot(self) -> None:
        """Start the machine with a fresh network stack and no processes."""
        assert self._holder is None, f'{self.name} is on'
        self._holder = subprocess.Popen(
            [*UNSHARE, 'sh', '-ec', INIT, 'init', self.name, self._lab.folder],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={'PATH': PATH},
            start_new_session=True,
        )
        assert self._holder.stdout is not None
        line = self._holder.stdout.readline()
        if line != b'booted\n':
            raise LabError(f'{self.name} did not boot: {line.decode()}')
        [self._init] = psutil.Process(self._holder.pid).children()
        if self._number != OUTSIDE:
            self._connect()

    def _remove_old_cable(self) -> None:
        """Disconnect the network of the last boot. Until the kernel frees it, it responds at the machine's address."""
        try:
            self._lab.outside.run('ip', 'link', 'delete', self._port)
        except LabError:
            # The kernel may have removed the cable first.
            if not self._lab.outside.run('ip', 'link', 'show', self._port, check=False).returncode:
                raise

    def _connect(self) -> None:
        if self._port:
            self._remove_old_cable()
        self._port = f'v{self.pid}'
        mac = f'02:00:00:00:{self._link:02x}:{self._number:02x}'  # constant, so that ARP caches survive a reboot
        self._lab.outside.ip(
            f'link add {self._port} type veth peer name eth0 address {mac} netns {self.pid}',
            f'link set {self._port} master br{self._link} up',
        )
        gateway = f'10.99.{self._link}.{OUTSIDE}'
        self.ip(f'addr add {self.address}/24 dev eth0', 'link set eth0 up', f'route add default via {gateway}')

    def kill(self) -> None:
        """Kill every process of the machine with SIGKILL.

        Peers see their connections close; `pull_cable` first simulates a power cut.
        """
        if self._holder is None:
            return
        if self._init is not None:
            self._init.kill()
        for process in self._started:
            with process:
                process.kill()
        self._holder.communicate()
        self._holder = None
        self._init = None
        self._started = []

    def pull_cable(self) -> None:
        self._lab.outside.ip(f'link set {self._port} down')

    def restore_cable(self) -> None:
        self._lab.outside.ip(f'link set {self._port} up')

    def ip(self, *commands: str) -> None:
        """Run `ip` commands in the machine's network. Process ids in them are the host's."""
        words = ['nsenter', f'--target={self.pid}', '--net', 'ip', '-batch', '-']
        subprocess.run(words, input='\n'.join(commands), text=True, env={'PATH': PATH}, check=True)

    def start(
        self, *words: str | Path, log: str = '', env: Mapping[str, str] | None = None, uid: int = 0, **popen: Any
    ) -> Process:
        """Start a command. log: a file in `home` to which its output is appended."""
        enter = ['nsenter', f'--target={self.pid}', '--net', '--mount', '--uts', '--pid']
        user = [f'--setuid={uid}', f'--setgid={uid}'] if uid else []
        variables = {'PATH': PATH, 'HOME': str(self.home), 'PYTHONPATH': str(ROOT), 'LANG': 'C.UTF-8', **(env or {})}
        with contextlib.ExitStack() as stack:
            if log:
                popen |= {'stdout': stack.enter_context((self.home / log).open('a')), 'stderr': subprocess.STDOUT}
            popen.setdefault('stdin', subprocess.DEVNULL)
            process = Process([*enter, *user, 'env', '-C', self.home, *words], env=variables, text=True, **popen)
        self._started.append(process)
        return process

    def run(
        self, *words: str | Path, input: str = '', check: bool = True, timeout: float = 120, **options: Any
    ) -> subprocess.CompletedProcess[str]:
        """Run a command to its end. Raises LabError, TimeoutExpired."""
        pipes = dict.fromkeys(('stdin', 'stdout', 'stderr'), subprocess.PIPE)
        with self.start(*words, **pipes, **options) as process:
            try:
                out, err = process.communicate(input, timeout)
            finally:
                process.kill()
        if check and process.returncode:
            raise LabError(f'{self.name}$ {" ".join(map(str, words))}: exit code {process.returncode}\n{out}{err}')
        return subprocess.CompletedProcess(words, process.returncode, out, err)

    @contextlib.contextmanager
    def network(self) -> Iterator[None]:
        """Move this thread into the machine's network for the block, with the sockets and children that it creates.

        Use addresses in it: names are resolved with the host's files.
        """
        with open('/proc/thread-self/ns/net') as before, open(f'/proc/{self.pid}/ns/net') as own:
            _enter(own.fileno())
            try:
                yield
            finally:
                _enter(before.fileno())


def _enter(namespace: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(namespace, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), 'setns failed')


class Lab:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.machines: list[Machine] = []
        self.outside = Machine(self, 'outside', OUTSIDE, 0)
        """Switch, router and a place for clients outside the cluster."""
        self._links: set[int] = set()

    def __enter__(self) -> Self:
        (self.folder / 'hosts').write_text('127.0.0.1 localhost\n')
        (self.folder / 'resolv.conf').write_text('')
        self.outside.boot()
        with self.outside.network():
            Path('/proc/sys/net/ipv4/ip_forward').write_text('1')
        return self

    def __exit__(self, *error: object) -> None:
        for machine in (*self.machines, self.outside):
            machine.kill()

    def machine(self, link: int = 0) -> Machine:
        """Boot the next machine: kmN at 10.99.LINK.N. `outside` routes between links."""
        if link not in self._links:
            self._links.add(link)
            self.outside.ip(
                f'link add br{link} address 02:00:00:00:{link:02x}:{OUTSIDE:02x} type bridge',
                f'addr add 10.99.{link}.{OUTSIDE}/24 dev br{link}',
                f'link set br{link} up',
            )
        number = len(self.machines) + 1
        machine = Machine(self, f'km{number}', number, link)
        self.machines.append(machine)
        with (self.folder / 'hosts').open('a') as hosts:
            hosts.write(f'{machine.address} {machine.name}\n')
        machine.boot()
        return machine
