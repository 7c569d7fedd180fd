"""`kctl server` and `kctl agent` on the machines of a lab, for tests, chaos runs and benchmarks."""

import contextlib
import re
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from kclient.blocking.http import Http
from kclient.kubeconfig import load
from kcore.env import Env
from tests.lab.localcluster import OFFLINE
from tests.lab.machines import Lab, LabError, Machine, Process
from tests.lab.waiting import until_sync

LOG = 'kctl.log'
WAIT_S = 150.0
POLL_S = 0.1


def until[T](what: str, condition: Callable[[], T], timeout_s: float = WAIT_S) -> T:
    """`until_sync` with the patience that whole machines need. Raises LabError."""
    return until_sync(condition, within_s=timeout_s, every_s=POLL_S, what=what, failure=LabError)


class LabCluster:
    def __init__(self, lab: Lab, env: Mapping[str, str] | None = None) -> None:
        """env: environment variables for every command, which set flags of the components."""
        self.lab = lab
        self.env = {**OFFLINE, **(env or {})}
        self.processes: dict[Machine, Process] = {}
        self.tokens: dict[str, str] = {}
        """The join tokens by role, as the first server printed them."""

    def form(self, servers: int, agents: int = 0, *flags: str) -> list[Machine]:
        """Boot new machines and return them once all are ready. flags: of the first server."""
        first, *others = machines = [self.lab.machine() for _ in range(servers + agents)]
        self.start(first, 'kctl', 'server', '--machine-programs=allow', *flags)
        self.ready(first)
        for n, machine in enumerate(others, 2):
            role, option = ('server', '--join') if n <= servers else ('agent', '--server')
            self.start(machine, 'kctl', role, option, f'https://{first.name}:6443', '--token', self.tokens[role])
        for machine in others:
            self.ready(machine)
        return machines

    def start(self, machine: Machine, *words: str, input: str = '') -> None:
        (machine.home / LOG).write_text('')
        self.processes[machine] = machine.start(*words, log=LOG, env=self.env, stdin=subprocess.PIPE)
        with self.processes[machine].stdin as keyboard:
            keyboard.write(input)

    def output(self, machine: Machine) -> str:
        return (machine.home / LOG).read_text()

    def ready(self, machine: Machine) -> str:
        """Wait until the machine reports that it is ready, and return its output. Raises LabError."""
        with contextlib.suppress(LabError):
            until('', lambda: ' is ready.' in self.output(machine) or self.processes[machine].poll() is not None)
        output = self.output(machine)
        if ' is ready.' not in output:
            raise LabError(f'{machine} did not start:\n{output}')
        self.tokens |= dict(re.findall(r'kctl (\w+) .* --token-file -\n +(\S+)', output))
        return output

    def kctl(self, machine: Machine, *words: str, **options: Any) -> str:
        """Run `kctl` on a machine, and return its standard output and error."""
        done = machine.run('kctl', *words, env=self.env | options.pop('env', {}), **options)
        return done.stdout + done.stderr

    def leader(self, server: Machine) -> Machine:
        """The machine whose store member leads, as that server sees it."""
        found = until(
            'a leader',
            lambda: re.search(r'^(\S+) +\S+ +leader', self.kctl(server, 'machines', check=False), re.MULTILINE),
        )
        return next(machine for machine in self.lab.machines if machine.name == found[1])

    @contextlib.contextmanager
    def api(self, machine: Machine, credentials_of: Machine | None = None) -> Iterator[Http]:
        """A client that, like kubectl, knows only the machine's balancer. Use it in this thread."""
        access = load((credentials_of or machine).data() / 'kubeconfig', Env.real())
        with machine.network(), contextlib.closing(Http(replace(access, servers=access.servers[:1]), ())) as http:
            yield http
