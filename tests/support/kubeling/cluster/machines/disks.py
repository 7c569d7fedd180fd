"""A cluster of lab machines whose disks can be copied, emptied and put back, with the checks of what survives."""

import contextlib
import re
import shlex
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import psutil

from kclient.blocking.errors import Unreachable
from kclient.errors import ApiError
from kcore.env import Env
from kcore.meta.objects import name_of
from kcore.statefile import read_state
from kstore.datadir import PEER_HISTORIES
from kubeling.cluster.machines import overview
from kubeling.cluster.machines.plan import load_machine
from tests.lab.cluster import WAIT_S, LabCluster, until
from tests.lab.machines import Lab, LabError
from tests.lab.waiting import until_sync
from tests.support import loops
from tests.support.clusters import MODE
from tests.support.kubeling.cluster.machines.witness import Witness, stateful_set

QUICK = {
    'KCONTROL_NODE_MONITOR_GRACE_PERIOD_S': '20', 'KNODE_HEARTBEAT_S': '2',
    'KCONTROL_LEASE_DURATION_S': '8', 'KCONTROL_RENEW_DEADLINE_S': '6', 'KCONTROL_RETRY_PERIOD_S': '1',
}  # fmt: skip
CONFIGMAPS = '/api/v1/namespaces/default/configmaps'


@dataclass(frozen=True)
class Image:
    """A copy of a machine's data directory, and what had been acknowledged when it was taken."""

    folder: Path
    records: frozenset[str]
    writes: frozenset[str]


def advised(text, beginning):
    """The words of the last command in a message that begins so. It is quoted, or has its own line."""
    commands = re.findall(f'(?:`|^  )({re.escape(beginning)}[^`\\n]*)', text, re.MULTILINE)
    assert commands, f'no `{beginning}` in:\n{text}'
    return shlex.split(commands[-1])


class DiskLab(LabCluster):
    """Servers and one agent, each with a pod of the witnessed StatefulSet."""

    def __init__(self, lab, witness, servers):
        super().__init__(lab, QUICK)
        self.witness = witness
        self.servers = [lab.machine() for _ in range(servers)]
        self.agent = lab.machine()
        self.writes = set()
        """The names of the ConfigMaps whose creation was acknowledged, and whose loss no message has announced."""
        self.founding_image = None
        """The disk of the first server before any other had joined."""
        self._count = 0

    def build(self):
        first, *others = self.servers
        self.start(first, 'kctl', 'server', '--machine-programs=allow', *MODE)
        self.ready(first)
        self.founding_image = self.image(first)
        url = f'https://{first.address}:6443'
        for server in others:
            self.start(server, 'kctl', 'server', '--join', url, '--token', self.tokens['server'])
        self.start(self.agent, 'kctl', 'agent', '--server', url, '--token', self.tokens['agent'])
        for machine in (*others, self.agent):
            self.ready(machine)
        with self.api(first) as api:
            body = stateful_set(len(self.servers) + 1, self.lab.outside.address)
            api.call('POST', '/apis/apps/v1/namespaces/default/statefulsets', body=body)
        self.check()

    def data(self, machine):
        return machine.data(self._folder_name(machine))

    def _folder_name(self, machine):
        return '.kubeling' if machine in self.servers else '.kubeling-agent'

    # -- what happens to disks -----------------------------------------------------------------------------------

    def image(self, machine):
        [image] = self.images(machine)
        return image

    def images(self, *machines):
        """Copy the disks of running machines at one moment, as a hypervisor does."""
        images = []
        with contextlib.ExitStack() as frozen:
            for machine in machines:
                frozen.enter_context(self._frozen(machine))
            for machine in machines:
                self._count += 1
                folder = self.lab.folder / f'image-{self._count}' / self._folder_name(machine)
                images.append(Image(folder, self.witness.records(), frozenset(self.writes)))
                folder.parent.mkdir()
                subprocess.run(['cp', '-a', self.data(machine), folder], check=True)
        return images

    @contextlib.contextmanager
    def _frozen(self, machine):
        """Stop a machine's components and pods. Its supervisor writes nothing while they do not end."""
        [supervisor] = psutil.Process(self.processes[machine].pid).children()
        processes = supervisor.children(recursive=True) + psutil.Process(machine.pid).children(recursive=True)
        try:
            for process in processes:
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.suspend()
            yield
        finally:
            for process in processes:
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.resume()

    def put_back(self, machine, image, *, restored=frozenset()):
        """Switch a machine off, and boot it from an image, or with None from an empty disk. Kubeling does not start.

        Its owner knows that this takes its volumes back too. restored: the records that a backup will bring back.
        """
        machine.kill()
        shutil.rmtree(self.data(machine))
        if image:
            subprocess.run(['cp', '-a', image.folder, self.data(machine)], check=True)
        self.witness.give_up(machine.address, but=image.records if image else restored)
        machine.boot()

    def clone(self, machine):
        """Boot a new machine from a copy of a running one's disk."""
        copy = self.lab.machine()
        subprocess.run(['cp', '-a', self.image(machine).folder, copy.home], check=True)
        return copy

    def start_clone(self, copy, role):
        """Start a clone. Its home has another path, unlike a real one's, so its directory must be named."""
        self.start(copy, 'kctl', role, '--data-dir', '.kubeling-agent' if role == 'agent' else '.kubeling')

    def write(self):
        """Create a ConfigMap, which must survive if that is acknowledged."""
        self._count += 1
        name = f'write-{self._count}'
        with contextlib.suppress(ApiError, Unreachable), self.api(self.servers[0]) as api:
            api.call('POST', CONFIGMAPS, body={'metadata': {'name': name}})
            self.writes.add(name)
            return True
        return False

    def _log_ends(self):
        env = Env.real()
        with self.servers[0].network():
            found = loops.run(overview.servers(load_machine(self.data(self.servers[0]), env), env))
        return [status['last_index'] for status in found.stores.values()]

    def catch_up(self):
        """Wait until each store member has all writes so far. A majority acknowledges one before the others have it."""
        end = max(self._log_ends())
        until('the last write on all members', lambda: min(self._log_ends()) > end)

    def move_on(self):
        """Write until each server has saved that the others are past the present end of the log."""
        env = Env.real()
        layouts = [load_machine(self.data(server), env) for server in self.servers]
        end = max(self._log_ends())

        def is_past(layout):
            marks = read_state(env.disk, layout.store_data(1) / PEER_HISTORIES)['marks']
            return all(marks.get(str(other.member(1)), [0])[0] > end for other in layouts if other is not layout)

        until('later marks', lambda: self.write() and (len(layouts) == 1 or all(map(is_past, layouts))))

    # -- what the owner does -------------------------------------------------------------------------------------

    def switch_on(self, *machines):
        """Run the command of each machine's unit."""
        for machine in machines:
            self.start(machine, 'kctl', 'server' if machine in self.servers else 'agent')

    def stop(self, machine):
        if self.processes[machine].poll() is None:
            self.kctl(machine, 'cluster', 'down')
        self.processes[machine].wait(WAIT_S)

    def terminal(self, machine, *texts):
        """Wait until a machine's terminal shows these texts, and return all that it shows."""
        return self._shown(f'the terminal of {machine}', lambda: self.output(machine), texts)

    def report(self, machine, command, *texts):
        """Repeat a command of `kctl` until it prints these texts, and return its output."""
        return self._shown(f'{command} on {machine}', lambda: self.kctl(machine, *command.split(), check=False), texts)

    def _shown(self, what, look, texts):
        def has_all(shown):
            return all(text in shown for text in texts)

        return until_sync(look, has_all, within_s=WAIT_S, every_s=0.25, what=f'{texts} in {what}', failure=LabError)

    def last_words(self, machine):
        """Wait until a machine's command has ended by itself, and return its output."""
        until(f'the end of {machine}', lambda: self.processes[machine].poll() is not None)
        return self.output(machine)

    def start_join(self, machine, words, server):
        """Start an advised command that joins, with a new token of this server."""
        token = self.kctl(server, 'token', 'create', f'--role={words[1]}').strip()
        words = [f'https://{server.address}:6443' if word == 'URL' else word for word in words]
        asks_for_token = () if '--token-file' in words else ('--token-file', '-')
        self.start(machine, *words, *asks_for_token, input=f'{token}\n')

    def join(self, machine, words, server):
        self.start_join(machine, words, server)
        self.ready(machine)

    # -- the verdict ---------------------------------------------------------------------------------------------

    def check(self):
        """See that the cluster is whole, that each ordinal runs and never ran twice, and that nothing is lost."""
        count = len(self.servers)
        whole = f'{count} of {count} voting members answer' if count > 2 else 'The API stops if km1 fails. Three'
        until_sync(
            lambda: self.kctl(self.servers[0], 'machines', check=False),
            lambda table: whole in table and table.count(' Ready ') == count + 1 and table.count(' ok ') == count,
            within_s=WAIT_S,
            what='a whole cluster',
        )
        before = self.witness.written()
        until('records of all pods', lambda: sum(n > 1 for n in (self.witness.written() - before).values()) > count)
        until('a write', self.write)
        assert self.witness.violations == []
        for server in self.servers:
            with self.api(server) as api:
                assert self.writes - {name_of(one) for one in api.get(CONFIGMAPS)['items']} == set()


@contextlib.contextmanager
def disk_lab(folder, servers):
    witness = Witness()
    with contextlib.ExitStack() as after_the_machines, Lab(folder) as lab:
        cluster = DiskLab(lab, witness, servers)  # its first machine gives `outside` an address
        after_the_machines.enter_context(witness.listening(lab.outside))
        cluster.build()
        yield cluster
