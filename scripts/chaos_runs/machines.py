"""Pull the cables of servers, kill them and cut their power, while clients write through the API.

The servers and one agent are machines of a lab. The clients run on the agent and use its balancer, as pods do. One
server at a time fails, every other time the store's leader. At the end each API server must have every acknowledged
write. Exit code 0 if so, 1 if not, 2 if the cluster did not come up or back.
"""

import contextlib
import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kclient.blocking.errors import Unreachable
from kclient.errors import ApiError
from kubeling.chaos.report import Report
from scripts.chaos_runs import clock
from tests.lab import guard
from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab, LabError, Machine, unavailable

CONFIGMAPS = '/api/v1/namespaces/default/configmaps'
FAULTS = ('pulled cable', 'kill -9', 'power cut')
WRITE_PAUSE_S = 0.05


@contextlib.contextmanager
def meanwhile(*loops: Callable[[threading.Event], None]) -> Iterator[None]:
    """Run each function in a thread. Its event is set after the block, and its exception is raised there."""
    done = threading.Event()
    with ThreadPoolExecutor(len(loops)) as pool:
        running = [pool.submit(loop, done) for loop in loops]
        try:
            yield
        finally:
            done.set()
            for future in running:
                future.result()


class Writer:
    """Creates ConfigMaps through a machine's balancer. It repeats a write after a lost connection or a 5xx."""

    def __init__(self, cluster: LabCluster, machine: Machine, credentials_of: Machine) -> None:
        self._cluster = cluster
        self._machine = machine
        self._credentials_of = credentials_of
        self.acknowledged: list[str] = []
        self.retries = 0
        self.longest_gap_s = 0.0

    def run(self, done: threading.Event) -> None:
        last = time.monotonic()
        with self._cluster.api(self._machine, self._credentials_of) as api:
            while not done.wait(WRITE_PAUSE_S):
                name = f'write-{len(self.acknowledged)}'
                try:
                    api.call('POST', CONFIGMAPS, body={'metadata': {'name': name}})
                except (Unreachable, ApiError, OSError) as e:
                    if not isinstance(e, ApiError) or e.code >= 500:
                        self.retries += 1
                        continue
                    if e.reason != 'AlreadyExists':  # else the previous attempt had arrived
                        raise
                self.acknowledged.append(name)
                self.longest_gap_s = max(self.longest_gap_s, time.monotonic() - last)
                last = time.monotonic()

    def progress(self) -> None:
        """Wait until further writes have been acknowledged."""
        wanted = len(self.acknowledged) + 5
        until('writes', lambda: len(self.acknowledged) >= wanted)

    def lost(self, server: Machine) -> set[str]:
        acknowledged = set(self.acknowledged)
        with self._cluster.api(server) as api:
            return acknowledged - {item['metadata']['name'] for item in api.get(CONFIGMAPS)['items']}


@contextlib.contextmanager
def failed(cluster: LabCluster, server: Machine, fault: str) -> Iterator[None]:
    """Give a server one of FAULTS during the block. It serves again afterwards."""
    if fault != 'kill -9':
        server.pull_cable()
    if fault != 'pulled cable':
        server.kill()
    yield
    if fault == 'pulled cable':
        server.restore_cable()
    else:
        server.boot()
        cluster.start(server, 'kctl', 'server')
        cluster.ready(server)

    def whole() -> bool:
        table = cluster.kctl(server, 'machines', check=False)
        return 'may fail now' in table and not any(word in table for word in ('unavailable', 'NotReady'))

    until(f'the return of {server}', whole)


def run(directory: Path, servers: int, seconds: float, seed: int, max_pause_s: float | None) -> Report:
    """Form a cluster of several machines, and inflict faults on its servers. Raises LabError."""
    if unavailable():
        raise LabError(unavailable())
    with Lab(directory) as lab:
        cluster = LabCluster(lab)
        machines = cluster.form(servers, 1)
        with clock.breaking(seconds):
            return _torment(cluster, machines, seconds, random.Random(seed), max_pause_s)


def _torment(
    cluster: LabCluster, machines: list[Machine], seconds: float, rng: random.Random, max_pause_s: float | None
) -> Report:
    *servers, agent = machines
    struck = Counter[str]()
    long_pauses = []
    writer = Writer(cluster, agent, servers[0])
    began = time.monotonic()
    with meanwhile(writer.run):
        for number, fault in enumerate(itertools.cycle(FAULTS)):
            leader = cluster.leader(servers[0])
            victim = rng.choice(servers) if number % 2 else leader
            writer.longest_gap_s = 0.0
            with failed(cluster, victim, fault):
                time.sleep(rng.uniform(1.0, 6.0))
                writer.progress()
                gap_s = writer.longest_gap_s
                writer.longest_gap_s = 0.0
            whom = f'{victim} (leader)' if victim is leader else str(victim)
            print(f'{fault}, {whom}: write gap {gap_s:.2f} s, at its return {writer.longest_gap_s:.2f} s', flush=True)
            struck[fault] += 1
            pause_s = max(gap_s, writer.longest_gap_s)
            if max_pause_s and pause_s > max_pause_s:
                long_pauses.append(f'writes paused for {pause_s:.2f} s during "{fault}, {whom}"')
            if guard.stopped() or time.monotonic() - began > seconds:
                break
    clock.judging()
    lost = sum(len(writer.lost(server)) for server in servers)
    done = {'acknowledged': len(writer.acknowledged), 'retried': writer.retries}
    return Report(done, {'lost': lost}, struck, problems=long_pauses)
