"""A private node without an agent: its root directory, and pods with real shims and an image of BusyBox."""

import contextlib
import shutil
import tempfile
from pathlib import Path

import pytest

from knode.node.config import NodeConfig
from knode.node.linux import userns
from knode.pods import security
from knode.pods.execute import capture
from knode.runtime.driver import Capabilities, ImageRoot, Mount, SandboxSpec
from knode.runtime.node_root import NodeRoot
from knode.runtime.process import ProcessDriver
from tests.lab.waiting import until
from tests.support.knode.fixtures import Rig, processes_below


class Node(Rig):
    """The node `n`, which has the machine's directory `dist` at /dist."""

    def __init__(self, env, driver, directory):
        super().__init__(env, driver, directory / 'node/pods')
        self.directory = directory
        self.dist = directory / 'dist'
        for name in ('dist', 'store/layer/bin', 'logs/pods', 'logs/containers', 'node'):
            (directory / name).mkdir(parents=True)
        shutil.copy(shutil.which('busybox'), directory / 'store/layer/bin')
        for name in ('sh', 'cat', 'ls', 'sleep', 'readlink', 'touch', 'grep', 'setsid', 'stat', 'mv', 'id'):
            (directory / 'store/layer/bin' / name).symlink_to('busybox')
        self.files = self._new_root()

    def _new_root(self, *mounts):
        config = NodeConfig(
            name='n',
            kubeconfig='/dev/null',
            data_dir=self.directory / 'node',
            pod_network='private',
            node_mounts=(f'{self.dist}:/dist', *mounts),
        )
        ask = self.driver._zygote.run_in_root
        return NodeRoot(config, self.env, ask, machine_id='1', logs=self.directory / 'logs', name_server='10.96.0.0')

    async def restart_agent(self, *mounts):
        """Forget the root directory's namespaces, and find them again. mounts: further values of `--mount`."""
        self.files.close()
        self.files = self._new_root(*mounts)
        await self.files.prepare()

    async def pod(self, *, host_ipc=False, **more):
        """Open a sandbox in the node's root directory."""
        await self.files.prepare()
        self.root.mkdir(exist_ok=True)
        directory = Path(tempfile.mkdtemp(dir=self.root))
        of_node = {'host_ipc': host_ipc, 'node_ipc': str(self.files.ipc) if host_ipc else ''}
        sandbox = SandboxSpec(
            directory.name, 'default', 'p', str(directory), node_root=self.files.namespace, **(of_node | more)
        )
        return await self.driver.open(sandbox, self.changed)

    def host_path(self, path, target, **more):
        [mount] = self.files.container_mounts(Mount('', target, **more), path)
        return mount

    async def container(self, pod, script='exec sleep 1000', *mounts, add=(), privileged=False, user='', **more):
        """Start a container. add: capabilities besides the default ones."""
        own = Path(tempfile.mkdtemp(dir=pod.directory))
        context = {'privileged': privileged, 'capabilities': {'add': add}}
        return await self.start(
            pod,
            *('/bin/sh', '-c', script),
            name=own.name,
            cwd='/',
            env={'PATH': '/bin'},
            root=ImageRoot([str(self.directory / 'store/layer')], str(own / 'upper'), str(own / 'work'), user or '0:0'),
            mounts=mounts,
            privileged=privileged,
            capabilities=security.bounding(context, Capabilities(change_user=True)),
            **more,
        )

    async def output(self, script, *mounts, pod=None, **more):
        """The words that a container prints to its standard output."""
        pod = pod or await self.pod()
        record = await self.container(pod, f'exec 2>/dev/null; {script}', *mounts, **more)
        assert record.started_ns, record.message
        await until(lambda: self.record(pod, record.id).finished_ns)
        log = Path(record.log)
        lines = log.read_text().splitlines() if log.exists() else []
        return [word for line in lines for word in line.split()[3:]]

    async def ask(self, pod, record, script):
        """The words that an exec command prints to its standard output."""
        _, printed = await capture(self.driver, pod, record, ['sh', '-c', f'exec 2>/dev/null; {script}'])
        return printed.split()


@pytest.fixture(params=['best', pytest.param('single', marks=pytest.mark.repetition)])
async def node(env, tmp_path, monkeypatch, request):
    """With `single`, its containers have one user id in a user namespace, also if the test runs as root."""
    monkeypatch.setattr(userns, '_kept', [userns.UserIdMode.SINGLE] if request.param == 'single' else [])
    driver = ProcessDriver(env)
    await driver.prepare()
    made = Node(env, driver, tmp_path)
    yield made
    with contextlib.closing(made.files):
        for pod in list(driver._pods.values()):
            await driver.remove(pod.handle)
        await driver.close()
    await until(lambda: not processes_below(tmp_path))
