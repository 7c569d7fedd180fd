"""Cut the power of a whole cluster, flip bits in all its kinds of files, and start it with a wrong clock.

The cluster is that of `kctl cluster up`, on one machine of a lab, with a file system of its own. After each fault it
starts again, and contents.py checks its objects, history, stored logs, image and volume. Damage must be harmless,
repaired, or reported. The exit code is 0 if so, 1 if not, and 2 if the cluster did not come up or back.
"""

from __future__ import annotations

import contextlib
import random
import re
import shutil
import time
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import psutil

from kclient.blocking.http import Http
from kclient.kubeconfig import load
from kcore.env import Env
from kubeling.chaos.deck import deal
from kubeling.chaos.report import Report
from scripts.chaos_runs import bits, clock
from scripts.chaos_runs.contents import CANARY, KEEPER, REGISTRY_PORT, Contents, image
from scripts.chaos_runs.disk import Disk
from scripts.chaos_runs.machines import meanwhile
from scripts.lab import guard
from scripts.lab.cluster import until
from scripts.lab.machines import Lab, LabError, Machine, unavailable
from tests.support.registry.server import RegistryServer

UNCHECKED = 'unchecked'
FILES = {
    UNCHECKED: r'/persistent-volumes/|\.log$',
    'store log': r'/wal/',
    'store tables': r'/data\.mdb$',
    'history': r'/history/',
    'log store': r'/logstore/',
    'image': r'/images/',
    'checkpoint': r'/(pod|shim)\.json$',
    'key or certificate': r'/pki/|/kubeconfig$',
    'cluster.json': r'/cluster\.json$',
}
"""The kinds of files to damage. Volumes and plain logs are the users' own, with no checksum in Kubernetes either."""
CLOCKS = ('-400d', '-2d', '+2d', '+400d')
FAKETIME = ('env', 'FAKETIME_DONT_FAKE_MONOTONIC=1', 'FAKETIME_FORCE_MONOTONIC_FIX=0', 'faketime', '-m', '-f')
"""The command prefix for a wrong clock. Without the second variable, Python's threads spin while they wait."""
NODES = ('node-1', 'node-2')
WRONG_CLOCK_S = 8.0
"""How long a cluster runs with a wrong clock."""


class Site:
    """One machine with its disk, its registry and its cluster."""

    def __init__(self, machine: Machine, stores: int, api_processes: int) -> None:
        self.machine = machine
        self.disk = Disk(machine)
        self._stores = stores
        self._api_processes = api_processes
        self._data = self.disk.inside / 'cluster'
        for node in NODES:  # the disk will cover these; the guard finds the nodes' control groups by them
            (self._data / node).mkdir(parents=True)
        self._environment = {'KUBECONFIG': str(self._data / 'kubeconfig'), 'KUBELING_IMAGE_SOURCES': 'registry'}
        self._image = image()
        self._registry = contextlib.ExitStack()

    @property
    def data(self) -> Path:
        return self.disk.outside / 'cluster'

    def __enter__(self) -> Site:
        self._equip()
        return self

    def __exit__(self, *_: object) -> None:
        with self._registry:
            self.cluster('down')  # it has control groups, which outlive the machine

    def _equip(self) -> None:
        self.disk.mount()
        with self.machine.network():
            self._registry.enter_context(RegistryServer(self._image, REGISTRY_PORT))

    def reboot(self) -> None:
        self._registry.close()
        self.machine.kill()
        self.machine.boot()
        self._equip()

    def shell(self, line: str) -> str:
        return self.machine.run('sh', '-c', line, env=self._environment).stdout

    def cluster(self, *words: str, prefix: tuple[str, ...] = ()) -> str:
        """Run `kctl cluster`. Returns its output if it fails."""
        argv = (*prefix, 'kctl', 'cluster', *words, '--data-dir', self._data)
        done = self.machine.run(*argv, env=self._environment, check=False, timeout=300)
        return done.stdout + done.stderr if done.returncode else ''

    def up(self, *prefix: str) -> str:
        return self.cluster('up', f'--stores={self._stores}', f'--api-processes={self._api_processes}', prefix=prefix)

    def begin_up(self) -> None:
        self.machine.start('kctl', 'cluster', 'up', '--data-dir', self._data, env=self._environment, log='up.log')

    @contextlib.contextmanager
    def api(self) -> Iterator[Http]:
        access = load(self.data / 'kubeconfig', Env.real())
        with self.machine.network(), contextlib.closing(Http(access, ())) as http:
            yield http

    @contextlib.contextmanager
    def each_api(self) -> Iterator[dict[str, Http]]:
        """A connected client of each API process, by the process's name. Raises LabError."""
        clients: dict[str, Http] = {}
        with contextlib.ExitStack() as stack:

            def reaches_all() -> bool:
                before = _own_ports()
                client = stack.enter_context(self.api())
                client.get('/version')
                (port,) = _own_ports() - before
                clients.setdefault(self._server_of(port), client)
                return len(clients) == self._api_processes

            stack.enter_context(self.machine.network())
            until('a connection to each API process', reaches_all)
            yield clients

    def _server_of(self, port: int) -> str:
        """The name of the API process to which Linux has given the connection from this port. Raises LabError."""
        sockets = self.shell(f'ss --no-header --tcp --numeric --processes dport = :{port}')
        found = re.search(r'"(api-\d+)', sockets)
        if not found:
            raise LabError(f'no API process has the connection from the port {port}: {sockets}')
        return found[1]

    def count(self, command: tuple[str, ...]) -> int:
        """The number of processes with this command line."""
        found = 0
        for process in psutil.Process(self.machine.pid).parent().children(recursive=True):
            with contextlib.suppress(psutil.Error):
                found += tuple(process.cmdline()) == command
        return found


def _own_ports() -> set[int]:
    """The local ports of this process's connections, but for those of the registry."""
    return {connection.laddr.port for connection in psutil.Process().net_connections('tcp')} - {REGISTRY_PORT}


class Trials:
    """The faults of a whole cluster. Each leaves the cluster running."""

    def __init__(self, site: Site, rng: random.Random) -> None:
        self._site = site
        self._rng = rng
        self.contents = Contents(site.api, site.each_api, site.shell)
        self.problems: list[str] = []
        self.faults: dict[str, Callable[[], None]] = {
            'power cut': partial(self._cut_power, twice=False),
            'power cut during a start': partial(self._cut_power, twice=True),
            **{f'clock {offset}': partial(self._wrong_clock, offset) for offset in CLOCKS},
            **{f'flipped bit ({kind})': partial(self._flip, kind) for kind in (*FILES, 'other') if kind != UNCHECKED},
        }

    def check(self) -> None:
        self.problems += self.contents.check()
        count = self._site.count(KEEPER)
        if count != 1:
            self.problems.append(f'wrong: the container of the StatefulSet runs {count} times')

    def _cut_power(self, *, twice: bool) -> None:
        """Cut the power. The history and the log store do not sync each entry, so they may lose their newest."""
        site = self._site
        with meanwhile(self.contents.write):
            self._black_out()
        site.reboot()
        if twice:
            site.begin_up()
            self._black_out()
            site.reboot()
        self.contents.versions.clear()
        self.contents.lines.clear()
        must(site.up())

    def _black_out(self) -> None:
        time.sleep(self._rng.uniform(0.5, 3.0))
        self._site.disk.cut_power()
        self._site.machine.kill()

    def _wrong_clock(self, offset: str) -> None:
        """Start with a wrong clock, which may fail. The next start, with the right time, must find everything."""
        must(self._site.cluster('down'))
        refusal = self._site.up(*FAKETIME, offset)
        if refusal:
            print(f'  the cluster does not start: {refusal.strip().splitlines()[-1]}', flush=True)
        else:
            time.sleep(WRONG_CLOCK_S)
        must(self._site.cluster('down'))
        must(self._site.up())

    def _flip(self, kind: str) -> None:
        site = self._site
        rng = self._rng
        with meanwhile(self.contents.write):
            time.sleep(rng.uniform(0.5, 1.5))
        site.reboot()
        files = bits.by_kind(site.data, FILES).get(kind)
        if not files:
            raise LabError(f'the cluster has no file of the kind {kind}')
        file = rng.choice(files)
        sound = file.read_bytes()
        offset = bits.flip(file, rng, CANARY if rng.random() < 0.5 else b'')
        print(f'  byte {offset} of {file.relative_to(site.data)}', flush=True)
        refusal = site.up()
        if refusal:
            print(f'  the cluster does not start: {refusal.strip()}', flush=True)
            if file.name not in refusal:
                self.problems.append(f'unnamed: the refusal does not name {file.name}')
            must(site.cluster('down'))
            file.write_bytes(sound)  # as from a backup
            must(site.up())
        for marker in site.data.glob('store-*/damaged'):
            self._replace(marker)
        {'history': self.contents.versions, 'log store': self.contents.lines}.get(kind, set()).clear()

    def _replace(self, marker: Path) -> None:
        """Run the `kctl cluster replace` command that a damaged member advises."""
        _, found, rest = marker.read_text().partition('kctl cluster replace ')
        if not found:
            raise LabError(f'{marker.parent.name} names no remedy: {marker.read_text()}')
        print(f'  {marker.parent.name} is replaced', flush=True)
        must(self._site.cluster('replace', rest.split()[0].rstrip('`.,')))
        self._site.machine.run('rm', '-r', self._site.disk.inside / 'cluster' / marker.parent.name)


def must(failure: str) -> None:
    if failure:
        raise LabError(failure)


def run(directory: Path, stores: int, seconds: float, seed: int, only: str, *, api_processes: int) -> Report:
    """Inflict faults on a whole cluster, and check its contents after each. Raises LabError, Refused, Unreachable."""
    rng = random.Random(seed)
    struck = Counter[str]()
    began = time.monotonic()
    must(unavailable() or ('' if shutil.which('faketime') else 'wrong clocks need the package faketime'))
    with Lab(directory) as lab, Site(lab.machine(), stores, api_processes) as site:
        trials = Trials(site, rng)
        deck = deal(trials.faults, only, rng)
        must(site.up())
        trials.contents.install()
        trials.check()
        with clock.breaking(max(0.0, began + seconds - time.monotonic())):
            while not (trials.problems or guard.stopped()) and (not struck or time.monotonic() - began < seconds):
                fault = next(deck)
                print(f'{time.monotonic() - began:6.1f}s  {fault}', flush=True)
                trials.faults[fault]()
                trials.check()
                struck[fault] += 1
    work = {'acknowledged': len(trials.contents.acknowledged)}
    return Report(work, {'lost or wrong': len(trials.problems)}, struck, problems=trials.problems[:20])
