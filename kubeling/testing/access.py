"""What a test does with a running cluster: reach it, break its machines, and run code and containers in it."""

import shutil
import sys
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from kclient.api import Client
from kclient.errors import NotFound
from kcore.meta.gvk import SERVICEACCOUNTS
from knode.runtime import scripts
from kubeling.cluster.access import environment
from kubeling.testing import commands, operators
from kubeling.testing.assertions import Assertions
from kubeling.testing.beside import Operator
from kubeling.testing.clients.selection import pointing_at
from kubeling.testing.command_form import command_form
from kubeling.testing.errors import UsageError, as_usage
from kubeling.testing.faults import ApiFaults
from kubeling.testing.machine import Machine
from kubeling.testing.mistakes import Ledger, awaited, entered
from kubeling.testing.nodes import Node
from kubeling.testing.parts import Snapshot
from kubeling.testing.processes.process import Process
from kubeling.testing.shape import Shape
from kubeling.testing.site import ADMIN
from kubeling.testing.stores import Store
from kubeling.testing.world import World

TOKEN_S = 10 * 365 * 86_400


class Access(Assertions):
    """The methods of `Cluster` for using a running cluster."""

    client: Client
    """An administrator's client for the code under test. Fault rules and call budgets apply to it."""
    kubeconfig: Path
    faults: ApiFaults
    seed: int
    _shape: Shape
    _world: World
    _programs: dict[str, scripts.SimulatedProgram]
    _cleanup: AsyncExitStack
    _serials: Iterator[int]
    _operators = 0

    @property
    def namespace(self) -> str:
        """The default namespace of the helpers and of the kubeconfig."""
        return self._namespace

    @namespace.setter
    def namespace(self, name: str) -> None:
        site = self._world.site
        self.kubeconfig = site.write_kubeconfig('kubeconfig', name, site.token(ADMIN))
        self._namespace = name

    @property
    def url(self) -> str:
        return self._world.site.url

    @property
    def environment(self) -> dict[str, str]:
        """`os.environ` for a program that is to use this cluster."""
        return environment.child_environment(self.kubeconfig)

    @property
    def nodes(self) -> Mapping[str, Node]:
        return self._parts.nodes

    @property
    def stores(self) -> Mapping[str, Store]:
        return self._parts.stores

    @property
    def manager(self) -> Machine:
        """The machine of the built-in controllers and the scheduler."""
        return self._parts.manager

    def connect(self, user_agent: str) -> Client:
        """Another `client`, which fault rules and budgets can tell apart. It is closed with the cluster."""
        client = self._connect(self._world.site.token(ADMIN), user_agent, self._ledger)
        self._cleanup.push_async_callback(client.close)
        return client

    def _connect(self, token: str, user_agent: str, ledger: Ledger | None = None) -> Client:
        high, low = divmod(next(self._serials), 256)
        return self._world.client(self._world.env(f'127.254.{high}.{low}'), token, user_agent, ledger)

    @awaited
    async def kubectl(self, *args: str, stdin: str = '') -> str:
        """The output of kubectl, or of kctl where kubectl is not installed.

        Raises CommandFailed, or UsageError if kctl lacks a part of the command line.
        """
        program = ['kubectl'] if shutil.which('kubectl') else [sys.executable, '-P', '-m', 'kctl']
        return await commands.output_of([*program, *args], self.kubeconfig, stdin)

    @entered
    @asynccontextmanager
    async def isolated(self) -> AsyncIterator[str]:
        """Use a new namespace during the block. Afterwards it is deleted, and faults and new images are undone."""
        before = self._namespace
        programs = dict(self._programs)
        name = f'test-{next(self._serials)}'
        await self.apply({'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': name}})
        self.namespace = name
        self._journal.clear()
        allowed = set(self._ledger.allowed)
        try:
            yield name
        finally:
            self._ledger.allowed = allowed
            self.namespace = before
            self._set_programs(programs)
            self.faults.clear()
            await self._parts.heal()
            with suppress(NotFound):
                await self.delete(f'namespace/{name}')

    def _set_programs(self, programs: Mapping[str, scripts.SimulatedProgram]) -> None:
        self._programs.clear()
        self._programs.update(programs)

    # --- the code under test

    @entered
    @asynccontextmanager
    async def run(self, operator: Any, /, *, service_account: str = '', **options: Any) -> AsyncIterator[Process | Any]:
        """Run a coroutine, a function, a kopf module or a command during the block. Its error fails the test.

        A function gets the parameters that it declares, of `client`, `cluster`, `kubeconfig` and `stop`.

        service_account:  `NAME` or `NAMESPACE/NAME`; the operator has only the rights of this account.
        options:          for the function, for `kopf.operator`, or for `subprocess.Popen`.

        With the option `as_pod` or `time`, a command follows the cluster's clock, and the block gets its `Process`.
        """
        if operators.is_command(operator) and options.keys() & {'as_pod', 'time'}:
            from kubeling.testing.processes import launch  # noqa: PLC0415 — few tests need it

            name = f'process-{next(self._serials)}'
            argv = commands.command_line(operator, options.get('env'))
            parsed = launch.parse(options, service_account)
            block = launch.Launch(self, self._world, self._token_of, name, argv, parsed, service_account).running()
        elif 'as_pod' in options:
            raise UsageError(f"as_pod needs a command as a list, such as ['bin/manager'], not {operator!r}")
        else:
            block = self._run_beside(operator, service_account, options)
        self._operators += 1
        try:
            async with block as process:
                yield process
        finally:
            self._operators -= 1

    @asynccontextmanager
    async def _run_beside(self, operator: Any, service_account: str, options: Mapping[str, Any]) -> AsyncIterator[Any]:
        site = self._world.site
        token = site.token(ADMIN)
        kubeconfig = self.kubeconfig
        if service_account:
            namespace, _, name = service_account.rpartition('/')
            token = await self._token_of(namespace or self._namespace, name)
            kubeconfig = site.write_kubeconfig(f'kubeconfig-{next(self._serials)}', namespace or self._namespace, token)
        with pointing_at(kubeconfig), ExitStack() as stack:
            beside = None
            if not operators.is_command(operator):
                command = partial(command_form, operator, service_account=service_account, options=options)
                beside = Operator(self.clock, command)
                stack.enter_context(operators.in_this_process(beside, site.socket))
                self._beside.append(beside)
                stack.callback(self._beside.remove, beside)
            async with self._connect(token, 'operator') as client:
                offers = {'client': client, 'cluster': self, 'kubeconfig': kubeconfig}
                async with operators.running(operators.main_of(operator, offers, options), self.clock, beside):
                    yield None

    @awaited
    async def issue_certificates(self) -> None:
        """Define cert-manager's kinds. While a `Process` runs, Certificates get their Secrets, and webhooks the CA."""
        from kubeling.testing.processes import certificates  # noqa: PLC0415 — few tests need it

        await certificates.install(self)

    async def _token_of(self, namespace: str, name: str) -> str:
        request = {
            'apiVersion': 'authentication.k8s.io/v1',
            'kind': 'TokenRequest',
            'metadata': {'namespace': namespace},
            'spec': {'expirationSeconds': TOKEN_S},
        }
        answer = await self._tester.create(SERVICEACCOUNTS, request, subresource='token', name=name)
        return str(answer['status']['token'])

    def image(
        self,
        name: str,
        function: Callable[[scripts.Container], Any] | None = None,
        *,
        pull_error: str = '',
        **script: object,
    ) -> None:
        """Define what new containers of an image do: a function, a script such as `run_for='5s'`, or both."""
        if self._shape.pods != 'simulated':
            raise UsageError('image() needs simulated pods; a process pod runs a function as py://module:function')
        with as_usage():
            self._programs[name] = scripts.SimulatedProgram(scripts.parse(script), function, pull_error)
        self._names.image(name, self._programs)

    def snapshot(self) -> Snapshot:
        """The objects with their versions and watch history, the simulated pods, and the time."""
        return self._parts.save(self._namespace, self._journal.seen)
