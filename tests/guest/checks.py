"""Limits on cgroup v2 under systemd. These checks change the machine, so they run only in `python -m tests.guest`."""

import contextlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from kcore.env import Env
from knode.runtime import delegation
from knode.runtime.cgroups import Cgroups
from knode.runtime.delegation import MOUNT
from knode.runtime.process import ProcessDriver
from tests.lab.live_files import paths_below
from tests.lab.localcluster import OFFLINE
from tests.lab.waiting import until
from tests.support.clusters import LocalCluster, command_line
from tests.support.conformance.pods import PATIENTLY, ended, open_world, says
from tests.support.containers.fixtures import Pods
from tests.support.containers.limits import READ, check_limits_usage_and_resize, limited
from tests.support.knode.fixtures import Rig
from tests.support.knode.runtime.limit_files import output
from tests.support.paths import ROOT

USER = 'tester'
ALL = 'memory, cpu, pids: enforced by control groups'
SMALL = ('--stores=1', '--nodes=1', '--image-sources=registry')
IDLE = f'{READ} limits; trap exit TERM; sleep 6000 & wait'

assert Path('/dev/ubda').exists(), 'run `python -m tests.guest`'


def run(*argv):
    return subprocess.run(argv, capture_output=True, text=True, check=True).stdout.strip()


class Machine(LocalCluster):
    """A cluster whose `kctl` runs in a login session of USER, which ends with the command."""

    login = ('runuser', '--login', USER, '--command')

    def kctl(self, *argv, **more):
        command = shlex.join((sys.executable, '-m', 'kctl', *argv))
        return self.run(*self.login, f'cd {shlex.quote(str(ROOT))} && {command}', **more)

    def start(self):
        self.printed = self.up(*SMALL).stderr

    @contextlib.asynccontextmanager
    async def pods(self, registry):
        async with open_world(self) as world:
            yield Pods(world, self, registry)


@pytest.fixture
async def machine():
    """At the end, `kctl cluster down` must leave no scope and no group."""
    home = tempfile.mkdtemp()
    shutil.chown(home, USER)
    made = Machine(Path(home, 'cluster'), 21200)
    yield made
    made.down()
    await until(lambda: not groups('kubeling*'), **PATIENTLY)
    await until(lambda: not groups('user@*'), **PATIENTLY)


def groups(pattern):
    """The groups whose paths match."""
    return [path for path in paths_below(MOUNT) if path.match(pattern) and path.is_dir()]


def scopes():
    return groups('kubeling-*.scope')


def group_of(pod):
    [group] = groups(f'pod{pod["metadata"]["uid"]}/*')
    return group


async def idle(pods, name='p'):
    """Start a pod, and wait until it has read its limits."""
    await pods.create(name, 'sh', '-c', IDLE, container=limited('64Mi', '1'))
    pod = await pods.running(name)
    assert await says(pods, name, '\n') == f'{64 << 20} 100000\n'
    return pod


async def test_a_login_gets_a_scope_that_enforces_limits_and_outlives_its_agent(machine, registry):
    machine.start()
    assert ALL in machine.printed
    [scope] = scopes()
    async with machine.pods(registry) as pods:
        await check_limits_usage_and_resize(pods)
        await pods.create('busy', 'sh', '-c', 'while :; do :; done', container=limited('64Mi', '10m'))
        busy = group_of(await pods.running('busy'))
        assert busy.is_relative_to(scope)
        await until(lambda: 'nr_throttled 0' not in (busy / 'cpu.stat').read_text(), **PATIENTLY)

        machine.kill('node-1')
        await pods.create('big', 'dd', 'if=/dev/zero', 'of=/dev/null', 'bs=64M', container=limited('16Mi', '400m'))
        big = await pods.until('big', ended)
        assert ended(big)['reason'] == 'OOMKilled'
        assert 'oom_kill 0' not in (group_of(big) / 'memory.events').read_text()
        assert scopes() == [scope]
        assert busy.exists()
    [supervisor] = [p for p in machine.processes() if 'supervisor' in command_line(p)]
    supervisor.kill()


async def test_a_manager_that_does_not_delegate_cpu_is_reported_with_a_remedy_that_works(machine, registry):
    folder = Path(delegation.DROP_IN)
    folder.mkdir()
    (folder / 'before-252.conf').write_text('[Service]\nDelegate=\nDelegate=pids memory\n')
    run('systemctl', 'daemon-reload')
    machine.start()
    assert 'memory, pids: enforced by control groups; cpu: not enforced' in machine.printed
    async with machine.pods(registry) as pods:
        await check_limits_usage_and_resize(pods)
    machine.down()
    run('sh', '-c', machine.printed[machine.printed.index('mkdir -p') :].partition(' && reboot')[0])
    run('systemctl', 'daemon-reload')
    await until(lambda: not groups('user@*'), **PATIENTLY)
    machine.start()
    assert ALL in machine.printed


async def test_a_user_without_a_session_gets_no_groups_but_reads_limits(machine, registry):
    machine.login = ('runuser', '--user', USER, '--', 'sh', '-c')
    machine.start()
    assert 'memory: watched by the agent; cpu, pids: not enforced' in machine.printed
    async with machine.pods(registry) as pods:
        await check_limits_usage_and_resize(pods)


async def test_root_gets_a_scope_that_a_killed_cluster_run_does_not_leave(registry):
    argv = [sys.executable, '-m', 'kctl', 'cluster', 'run', '--nodes=1', '--', 'sh', '-c', 'echo; sleep 600']
    with subprocess.Popen(argv, env=os.environ | OFFLINE | registry.as_mirror({}), stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline()
            [scope] = scopes()
            assert scope.parent.name == 'system.slice'
            assert (scope / 'cgroup.subtree_control').read_text() == 'cpu memory pids\n'
            assert 'checks.service' in run('systemctl', 'show', '--property=Before', scope.name)
        finally:
            process.kill()
    await until(lambda: not scopes(), **PATIENTLY)
    assert not run('systemctl', 'list-units', '--all', '--no-legend', 'kubeling*')


async def test_the_system_unit_of_a_user_enforces_limits_also_after_a_crash(machine, registry):
    where = f'--data-dir={machine.data}'
    first = [
        sys.executable,
        *('-m', 'kctl'),
        'server',
        where,
        '--address=10.9.9.1',
        '--name=a',
        '--image-sources=registry',
    ]
    run('busybox', 'ip', 'address', 'add', '10.9.9.1/32', 'dev', 'lo')
    run('systemd-run', '--unit=first', '-pStandardOutput=tty', f'--uid={USER}', f'--working-directory={ROOT}', *first)
    await until((machine.data / 'kubeconfig').exists, **PATIENTLY)
    await until(lambda: machine.kubectl('get', 'node', 'a', check=False).returncode == 0, **PATIENTLY)
    run('systemctl', 'stop', 'first')
    run(sys.executable, '-m', 'kctl', 'server', 'install', '--system', where)
    await until(lambda: ALL in machine.kubectl('get', 'node', 'a', '-ojson', check=False).stdout, **PATIENTLY)
    machine.printed = ALL
    async with machine.pods(registry) as pods:
        group = group_of(await idle(pods))
        assert group.is_relative_to(MOUNT / 'system.slice/kubeling.service')
        running = (group / 'cgroup.procs').read_text()
        run('systemctl', 'kill', '--kill-whom=main', '--signal=KILL', 'kubeling')
        await until(lambda: not (group / 'memory.max').exists(), within_s=60)
        await until((group / 'pids.max').exists, **PATIENTLY)
        await until(lambda: (group / 'memory.max').read_text() == f'{64 << 20}\n', **PATIENTLY)
        assert (group / 'cgroup.procs').read_text() == running
    run('systemctl', 'disable', '--now', 'kubeling')


@contextlib.asynccontextmanager
async def node_in(controllers, directory, *, own_groups=False):
    """A driver that runs in a group with the files of these controllers, as on a machine without systemd."""
    before = delegation.group_of()
    parent = Path(tempfile.mkdtemp(dir=MOUNT))
    (MOUNT / 'cgroup.subtree_control').write_text('+cpu +memory +pids')
    (parent / 'shell').mkdir()
    (parent / 'cgroup.subtree_control').write_text(f'{controllers}\n')
    (parent / 'shell/cgroup.procs').write_text('0')
    env = Env.real()
    rig = Rig(env, ProcessDriver(env, Cgroups.of_agent(env, directory) if own_groups else None), directory)
    try:
        await rig.driver.prepare()
        handle = await rig.open()
        yield rig, handle
        await rig.driver.remove(handle)
        rig.driver.forget(handle)
    finally:
        await rig.driver.close()
        (before / 'cgroup.procs').write_text('0')
        await until(lambda: 'populated 0' in (parent / 'cgroup.events').read_text(), **PATIENTLY)
        (parent / 'shell').rmdir()
        parent.rmdir()


@pytest.mark.parametrize(
    ('controllers', 'own_groups', 'variables', 'at_the_usual_path'),
    [
        ('', True, {}, 'cgroup2fs 536870912 150000 100000'),
        ('+cpu +memory', False, {}, 'cgroup2fs 536870912 150000 100000'),
        ('+memory', False, {}, 'cgroup2fs 536870912'),
        ('', False, {}, 'ext2/ext3 536870912 150000 100000'),
        ('', False, {'JAVA_HOME': '/'}, 'cgroup2fs'),
    ],
)
async def test_limits_are_shown_whichever_files_the_agents_group_has(
    tmp_path, monkeypatch, *, controllers, own_groups, variables, at_the_usual_path
):
    monkeypatch.setattr(delegation, 'applies', lambda: False)
    usual = 'cd /sys/fs/cgroup; echo $(stat -fc %T .; cat memory.max cpu.max 2>&-)'
    script = f'{READ} limits; {usual}; grep -c ^cpuset /proc/cgroups'
    async with node_in(controllers, tmp_path, own_groups=own_groups) as (rig, handle):
        assert rig.driver.capabilities.controllers == (('cpu', 'memory', 'pids') if own_groups else ())
        assert await output(rig, handle, script, variables) == ['536870912 150000', at_the_usual_path, '1']
