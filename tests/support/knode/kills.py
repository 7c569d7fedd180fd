"""Kill the parts of a node in any order; look whether the API still tells the truth and whether anything is left over.

    python -m tests.support.knode.kills --steps 1000 --seed 7 [--private]

Each step kills one to three of: agent, zygotes, the holder of pod networks, a pod's shim, its containers, their
children, one process of it; or replaces a pod. Half of the pods run an image of a registry, and some send requests all
the time. After each step the API has to agree with the process table, where every process of a container carries a
mark. Every `CENSUS_STEPS`, zombies, descriptors and files are counted. At the end a new pod has to reach another one,
and no process, port, network namespace, mount, control group or unfinished layer may be left. With `--private`, a third
of the pods have `hostNetwork`, and all of them must stay in the node's one namespace.
"""

import argparse
import asyncio
import os
import random
import re
import signal
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any

import psutil

from kclient.api import Client
from kclient.errors import NotFound
from kcore.env import Env
from kcore.meta.gvk import PODS
from knode.network.netns.client import PROGRAM as HOLDER
from knode.node.naming import short_hash
from knode.pods.memory_volumes import LINK, discard
from knode.runtime import cgroups
from knode.runtime.remains import end_all
from knode.runtime.shim.contract import CONTAINER_VARIABLE
from knode.runtime.shim.state import latest
from tests.lab.live_files import paths_below, paths_matching
from tests.lab.waiting import until
from tests.support import loops
from tests.support.knode.agent_world import World, connected, pod
from tests.support.registry.fixture import LocalRegistry
from tests.support.registry.recipes import PYTHON

SOURCES = ('--image-sources', 'catalogue,registry')
PRIVATE_CIDR = '10.244.0.0/24'
NODE_LINK = 'podf40001'
PODS_AT_ONCE = 6
CENSUS_STEPS = 25
STEADY_STEPS = 6
"""The number of steps between two counts of the agent's descriptors."""
WARM_ROUNDS = 3
"""Rounds before the first count: an agent that has just started still opens its watches and connections."""
AGREE_WITHIN_S = 240.0
FILES_MAX = 60
"""Most files in one pod's directory, whatever has happened to it."""
SHIM_FDS_MAX = 40
AGENT_FDS_SPARE = 12
"""How much the agent's descriptors may vary with the moment (connections to the API, probes)."""
DAEMON = '(setsid sleep 1000 &); sleep 1000 & wait'
SERVE = """
import http.client, http.server, os, socketserver, threading, time
os.chdir('/etc')
socketserver.TCPServer.allow_reuse_address = True
server = socketserver.TCPServer((os.environ.get('POD_IP', '0.0.0.0'), 8080), http.server.SimpleHTTPRequestHandler)
threading.Thread(target=server.serve_forever, daemon=True).start()
while True:
    time.sleep(0.05)
    client = http.client.HTTPConnection(*server.server_address)
    client.request('GET', '/hosts')
    client.getresponse().read()
"""
BUSY = ('sh', '-c', '"$0" -Sc "$1" & while sleep 0.05; do :; done', PYTHON, SERVE)
"""A workload whose connections and processes come and go all the time."""
FETCH = 'import sys, urllib.request; urllib.request.urlopen(sys.argv[1]).read()'
OURS = 'STORM'
"""Variable by which the containers of one run are told from those of others."""
KINDS: tuple[tuple[str, Callable[[str], dict[str, Any]]], ...] = (
    ('daemon', lambda name: pod(name, 'sh', '-c', DAEMON)),
    ('deaf', lambda name: pod(name, 'sh', '-c', f'trap "" TERM HUP; {DAEMON}')),
    ('crash', lambda name: pod(name, 'sh', '-c', 'sleep 1; exit 3')),
    ('once', lambda name: _with(
        pod(name, 'sh', '-c', 'cat /v/name; sleep 1000', restartPolicy='Never', volumes=[{'name': 'v', 'downwardAPI': {
            'items': [{'path': 'name', 'fieldRef': {'fieldPath': 'metadata.name'}}]}}]),
        volumeMounts=[{'name': 'v', 'mountPath': '/v'}],
    )),
    ('server', lambda name: _with(pod(name), image='py://knode.images.hello:main', command=[])),
    ('probed', lambda name: _with(
        pod(name, 'sh', '-c', 'echo ok > /v/ok; sleep 1000', volumes=[{'name': 'v', 'emptyDir': {'medium': 'Memory'}}]),
        volumeMounts=[{'name': 'v', 'mountPath': '/v'}],
        livenessProbe={'exec': {'command': ['cat', '/v/ok']}, 'periodSeconds': 1, 'timeoutSeconds': 5},
    )),
    ('busy', lambda name: pod(name, *BUSY)),
    ('sidecar', lambda name: pod(name, 'sleep', '1000', initContainers=[
        {'name': 'side', 'image': 'busybox', 'command': ['sleep', '1000'], 'restartPolicy': 'Always'},
        {'name': 'init', 'image': 'busybox', 'command': ['true']},
    ])),
)  # fmt: skip


def _with(made: dict[str, Any], **container: Any) -> dict[str, Any]:
    made['spec']['containers'][0].update(container)
    return made


class Found(Exception):
    """A check has found a disagreement or a leftover."""


class Storm:
    def __init__(self, world: World, client: Client, seed: int, image: str) -> None:
        self.image = image
        self.private = world.cidr == PRIVATE_CIDR
        self.on_node: set[str] = set()
        """The uids of the pods with `hostNetwork`."""
        self.world = world
        self.client = client
        self.rng = random.Random(seed)
        self.names: list[str] = []
        self.serial = 0
        self.done: Counter[str] = Counter()

    # --- the processes of this node, from /proc

    def marked(self) -> dict[str, list[int]]:
        """Container id → pids that carry its mark."""
        found: dict[str, list[int]] = {}
        for process in psutil.process_iter():
            try:
                environ = process.environ()
                ours = CONTAINER_VARIABLE in environ and environ.get(OURS) == str(self.world.root)
                if ours and process.status() != psutil.STATUS_ZOMBIE:
                    found.setdefault(environ[CONTAINER_VARIABLE], []).append(process.pid)
            except psutil.Error:
                continue
        return found

    def shims(self) -> dict[str, int]:
        """The pid of each pod's shim by pod uid, from the shims' state files."""
        found = {}
        for path in (self.world.root / 'n1' / 'pods').glob('*/shim.json'):
            try:
                state = latest(path.read_bytes())
                if psutil.Process(state['pid']).status() != psutil.STATUS_ZOMBIE:
                    found[path.parent.name] = int(state['pid'])
            except psutil.Error, FileNotFoundError:
                continue
        return found

    def homed(self) -> list[int]:
        """The processes that work in a pod's directory, even a removed one.

        That includes shims without a state file.
        """
        pods = f'{self.world.root / "n1" / "pods"}/'
        found = []
        for pid in psutil.pids():
            try:
                if os.readlink(f'/proc/{pid}/cwd').startswith(pods):
                    found.append(pid)
            except OSError:
                continue
        return found

    def in_memory(self) -> set[str]:
        """The uids of the pods that have volumes in the node's directory in memory."""
        memory = self.world.root / 'n1' / LINK
        return set(os.listdir(memory)) if memory.exists() else set()

    def zygotes(self) -> list[int]:
        agent = self.world.processes['knode']
        if agent.returncode is not None:
            return []
        return [p.pid for p in psutil.Process(agent.pid).children()]

    def links(self) -> list[str]:
        """The router's links: one for each pod's network namespace that the kernel still has."""
        texts = (Path(f'/proc/{pid}/net/dev').read_text() for pid in holders(self.world))
        return [link for text in texts for link in re.findall(r'pod\w+', text)]

    # --- steps

    async def create(self) -> None:
        self.serial += 1
        kind, make = self.rng.choice(KINDS)
        name = f'{kind}-{self.serial}'
        on_node = self.private and kind not in {'server', 'busy'} and self.rng.random() < 0.5
        await self.add(make(name), real=self.rng.random() < 0.5, on_node=on_node)

    async def add(self, made: dict[str, Any], *, real: bool, on_node: bool = False) -> None:
        for c in (*made['spec']['containers'], *made['spec'].get('initContainers', ())):
            c['env'] = [{'name': OURS, 'value': str(self.world.root)}]
            c['resources'] = {'requests': {'cpu': '1m'}}  # for a control group
            c['image'] = self.image if real and c['image'] == 'busybox' else c['image']
        made['spec']['hostNetwork'] = on_node
        uid = (await self.client.create(PODS, made))['metadata']['uid']
        if on_node:
            self.on_node.add(uid)
        self.names.append(made['metadata']['name'])

    async def status(self, name: str, phase: str) -> dict[str, Any]:
        pod = await until(
            lambda: self.client.get(PODS, name, 'default'),
            lambda found: found['status'].get('phase') == phase,
            within_s=AGREE_WITHIN_S,
            every_s=0.05,
            failure=TimeoutError,
        )
        return pod['status']

    async def connected(self) -> None:
        """Check that the pod network still works after all the kills."""
        await self.add(pod('last-server', *BUSY), real=True)
        address = (await self.status('last-server', 'Running'))['podIP']
        ask = f'until python3 -Sc "{FETCH}" http://{address}:8080/hosts; do sleep 0.1; done'
        await self.add(pod('last-client', 'sh', '-c', ask, restartPolicy='Never'), real=True, on_node=self.private)
        await self.status('last-client', 'Succeeded')

    async def replace(self) -> None:
        name = self.names.pop(self.rng.randrange(len(self.names)))
        grace = self.rng.choice((None, 0, 1))
        await self.client.delete(PODS, name, 'default', grace_period_s=grace)
        await self.create()

    async def step(self) -> None:
        what = self.rng.choices(
            ('agent', 'zygote', 'holder', 'shim', 'containers', 'children', 'process', 'replace'),
            (2, 1, 2, 3, 3, 3, 3, 2),
            k=self.rng.randint(1, 3),
        )
        restart = False
        for victim in what:
            self.done[victim] += 1
            match victim:
                case 'agent':
                    if self.world.processes['knode'].returncode is None:
                        await self.world.kill('knode')
                    restart = True
                case 'zygote':
                    _kill(self.zygotes())
                case 'holder':
                    _kill(holders(self.world))
                case 'replace':
                    await self.replace()
                case _:
                    self.kill_in_a_pod(victim)
        if restart:
            await start_agent(self.world)

    def kill_in_a_pod(self, victim: str) -> None:
        shims = self.shims()
        if not shims:
            return
        shim = shims[self.rng.choice(sorted(shims))]
        try:
            children = psutil.Process(shim).children()
            everybody = psutil.Process(shim).children(recursive=True)
        except psutil.Error:
            return
        match victim:
            case 'shim':
                _kill([shim])
            case 'containers':
                _kill([c.pid for c in children])
            case 'children':
                _kill(self.rng.sample([p.pid for p in everybody], len(everybody)))
            case 'process' if everybody:
                _kill([self.rng.choice(everybody).pid])

    # --- judgement

    async def disagreement(self) -> str:
        """How the API and the process table disagree about what runs; empty if they agree."""
        listed = {p['metadata']['name']: p for p in (await self.client.list(PODS, 'default')).items}
        said = {i for p in listed.values() for i in running_ids(p)}
        marks = set(self.marked())
        if said != marks:
            return f'the API says {sorted(said)}, /proc {sorted(marks)}'
        if set(listed) != set(self.names):
            return f'pods are {sorted(listed)}, wanted {sorted(self.names)}'
        unborn = [n for n, p in listed.items() if not (p.get('status') or {}).get('containerStatuses')]
        return f'no status yet: {unborn}' if unborn else ''

    async def agreed(self) -> None:
        """Wait until API and processes agree twice in a row, since they are not read at the same instant.

        Raises Found.
        """
        try:
            async with asyncio.timeout(AGREE_WITHIN_S):
                quiet = 0
                while quiet < 2:
                    text = await self.disagreement()
                    quiet = 0 if text else quiet + 1
                    await asyncio.sleep(0.02)
        except TimeoutError:
            raise Found(text) from None

    def leftovers(self) -> str:
        """Describe what the node has but should not have; empty if there is nothing."""
        root = self.world.root / 'n1'
        shims = self.shims()
        uids = {p.name for p in (root / 'pods').iterdir()}
        if uids != set(shims) and len(uids) > len(self.names):
            return f'directories {sorted(uids)} for shims {sorted(shims)}'
        strangers = self.in_memory() - uids
        if strangers:
            return f'volumes of {sorted(strangers)} in memory'
        for uid in uids:
            files = paths_below(root / 'pods' / uid)
            if len(files) > FILES_MAX:
                return f'{len(files)} files in {uid}: {Counter(f.parent.name for f in files).most_common(3)}'
        networks = {_network(shims[uid]) for uid in self.on_node & shims.keys()}
        if len(networks) > 1:
            return f'the node has several networks: {networks}'
        for uid, pid in shims.items():
            fds = _fds(pid)
            if fds > SHIM_FDS_MAX:
                return f'shim of {uid} has {fds} descriptors'
        parents = {self.world.processes['knode'].pid, *self.zygotes(), *shims.values(), os.getpid()}
        zombies = [
            p
            for p in psutil.process_iter(['status', 'ppid', 'name'])
            if p.info['status'] == psutil.STATUS_ZOMBIE and p.info['ppid'] in parents
        ]
        return f'zombies: {zombies}' if zombies else ''

    async def census(self) -> None:
        text = await _until_empty(self.leftovers)
        if text:
            raise Found(text)

    async def run(self, steps: int, report: Callable[[str], None] = lambda _: None) -> None:
        """Run the steps. A failure raises Found with the number of the step."""
        while len(self.names) < PODS_AT_ONCE:
            await self.create()
        await self.agreed()
        for n in range(steps):
            try:
                await self.step()
                await self.agreed()
                if n % CENSUS_STEPS == CENSUS_STEPS - 1:
                    await self.census()
                    report(f'{n + 1} steps: {dict(self.done)}')
            except Found as e:
                raise Found(f'step {n}: {e}') from None
        await self.steady()
        await self.census()
        await self.connected()
        await self.end()

    async def steady(self) -> None:
        """Check that an agent that lives through kills keeps as many descriptors as it had after warming up."""
        agent = self.world.processes['knode'].pid
        text = await _until_empty(lambda: '' if _listens(agent) else 'the agent does not serve')
        if text:
            raise Found(text)  # one that still starts, among pods in back-off, would be counted with next to nothing
        counts = []
        for _ in range(WARM_ROUNDS + 2):
            for _ in range(STEADY_STEPS):
                self.kill_in_a_pod(self.rng.choice(('shim', 'containers', 'children')))
                await self.agreed()
            counts.append(_fds(agent))
        warm = max(counts[:WARM_ROUNDS])
        text = await _until_empty(lambda: _more(_fds(agent), warm))
        if text:
            raise Found(f'{text}, {counts} on the way')

    async def end(self) -> None:
        for name in self.names:
            try:
                await self.client.delete(PODS, name, 'default')
            except NotFound:
                continue
        self.names.clear()
        await self.agreed()

        def remains() -> str:
            prefix = self.world.cidr.rpartition('.')[0]
            ports = [
                c.laddr
                for c in psutil.net_connections('tcp')
                if c.laddr and c.laddr.ip.startswith(prefix) and c.status == psutil.CONN_LISTEN
            ]
            files = [*(self.world.root / 'n1' / 'pods').iterdir(), *self.in_memory()]
            found = {'ports': ports, 'files': files, 'shims': self.homed(), 'processes': self.marked()}
            found |= {
                'networks': [link for link in self.links() if link != NODE_LINK],
                'mounts': [m for m in Path('/proc/mounts').read_text().splitlines() if str(self.world.root) in m],
                'control groups': [group for root in control_groups(self.world.root) for group in root.glob('pod*')],
                'layers': paths_matching(self.world.root / 'n1' / 'layers', 'drafts/*/*'),
            }
            return ', '.join(f'{k}: {v}' for k, v in found.items() if v)

        text = await _until_empty(remains)
        if text:
            raise Found(f'left at the end: {text}')


async def _until_empty(look: Callable[[], str], within_s: float = 30.0) -> str:
    try:
        return await until(look, lambda text: not text, within_s=within_s, every_s=0.05, failure=TimeoutError)
    except TimeoutError:
        return look()


def running_ids(p: dict[str, Any]) -> list[str]:
    status = p.get('status') or {}
    lists = ('containerStatuses', 'initContainerStatuses', 'ephemeralContainerStatuses')
    statuses = [s for k in lists for s in status.get(k) or ()]
    return [s['containerID'].rpartition('/')[2] for s in statuses if 'running' in (s.get('state') or {})]


def _listens(pid: int) -> bool:
    return any(c.status == psutil.CONN_LISTEN for c in psutil.Process(pid).net_connections('tcp'))


def _network(pid: int) -> str:
    try:
        return os.readlink(f'/proc/{pid}/ns/net')
    except OSError:
        return 'that of an ended shim'


def _fds(pid: int) -> int:
    try:
        return psutil.Process(pid).num_fds()
    except psutil.Error:
        return 0


def _more(now: int, before: int) -> str:
    return f'agent: {now} descriptors, {before} before' if now > before + AGENT_FDS_SPARE else ''


def _kill(pids: list[int]) -> None:
    for pid in pids:
        try:
            os.kill(pid, signal.SIGKILL)
        except ProcessLookupError:
            continue


async def start_agent(world: World) -> None:
    await world.start_agent(*SOURCES, *(('--pod-network', 'private') if world.cidr == PRIVATE_CIDR else ()))


async def storm(
    root: Path, steps: int, seed: int, report: Callable[[str], None] = lambda _: None, *, private: bool = False
) -> None:
    world = World(root, Env.real())
    if private:
        world.cidr = PRIVATE_CIDR
    try:
        await world.start_api()
        await start_agent(world)
        async with connected(world) as client:
            with LocalRegistry() as registry:
                await Storm(world, client, seed, registry.image('small-python', '1')).run(steps, report)
    finally:
        await world.close()
        bury(root)
        cgroups.discard(world.env, root / 'n1')
    text = await _until_empty(lambda: ' '.join(map(str, holders(world))))
    if text:
        raise Found(f'the holder keeps the namespaces of a stopped node: pid {text}')


def holders(world: World) -> list[int]:
    name = f'network={short_hash(f"https://127.0.0.1:{world.port}")}'
    return [p.pid for p in psutil.process_iter(['cmdline']) if {name, str(HOLDER)} <= {*(p.info['cmdline'] or ())}]


def bury(root: Path) -> None:
    """Kill all that outlives its agent, so that even an interrupted run leaves nothing behind."""
    for path in (root / 'n1' / 'pods').glob('*/shim.json'):
        end_all([latest(path.read_bytes())])
    discard(root / 'n1')


def control_groups(root: Path) -> list[Path]:
    name = f'kubeling-{short_hash(str(root / "n1"))}'
    return [path for path in paths_below(Path('/sys/fs/cgroup')) if path.name == name]


async def until_stopped(work: Coroutine[Any, Any, None]) -> bool:
    """Run `work`; False if Ctrl-C or SIGTERM stopped it, which may have reached the API server first."""
    task = asyncio.ensure_future(work)
    loop = asyncio.get_running_loop()
    stopped = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, lambda: stopped.set() or task.cancel())
    await asyncio.wait({task})
    if not stopped.is_set():
        task.result()
    return not stopped.is_set()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--steps', type=int, default=1000)
    parser.add_argument('--seed', type=int, default=7)
    parser.add_argument('--private', action='store_true', help='run the node with --pod-network private')
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix='kills-') as root:
        try:
            work = storm(Path(root), given.steps, given.seed, partial(print, flush=True), private=given.private)
            if not loops.run(until_stopped(work)):
                print(f'seed {given.seed}: stopped', file=sys.stderr)
                return 130
        except Found as e:
            print(f'seed {given.seed}: {e}', file=sys.stderr)
            for log in Path(root).glob('*.log'):
                Path(f'/tmp/kills-{given.seed}-{log.name}').write_bytes(log.read_bytes())
            return 1
    print(f'{given.steps} steps of seed {given.seed}: the API told the truth, nothing is left')
    return 0


if __name__ == '__main__':
    sys.exit(main())
