"""How a cluster ends: in order, early, with its owner, or with its directory. It must leave nothing behind."""

import fcntl
import json
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import psutil
import pytest

from kcore.env import Env
from knode.pods.checkpoint import Checkpoints
from kubeling.cluster.directory.processes import wait_for_exit
from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster

SMALL = ('--stores', '1', '--nodes', '1')


def command(cluster: LocalCluster, *flags: str) -> list[str]:
    where = ('--data-dir', str(cluster.data), '--port-base', str(cluster.port_base))
    return [sys.executable, '-m', 'kctl', 'cluster', 'up', *where, *SMALL, *flags]


def begin(cluster: LocalCluster, *flags: str) -> subprocess.Popen[str]:
    """An `up` that has started processes and still waits for them."""
    argv = ['env', '--default-signal=INT', *command(cluster, *flags)]  # a background job ignores it
    starting = subprocess.Popen(argv, env=cluster.environment, stderr=subprocess.PIPE, text=True)
    log = cluster.data / 'logs' / 'supervisor.log'
    until_sync(
        lambda: starting.poll() is not None or (log.exists() and 'started store-1' in log.read_text()), every_s=0.001
    )
    return starting


def gone(cluster: LocalCluster) -> bool:
    """Waits for the end of every process of a cluster."""
    return psutil.wait_procs(cluster.processes(), timeout=60)[1] == [] and cluster.processes() == []


def supervisor(cluster: LocalCluster) -> psutil.Process:
    return psutil.Process(json.loads((cluster.data / 'run' / 'supervisor.pid').read_text())['pid'])


def pod(name: str, script: str, **spec: object) -> str:
    container = {'name': 'c', 'image': 'host:/bin/sh', 'args': ['-c', script]}
    return json.dumps(
        {
            'apiVersion': 'v1',
            'kind': 'Pod',
            'metadata': {'name': name},
            'spec': {'containers': [container], **spec},
        }
    )


def ordered_pod(notes: Path) -> str:
    """Two sidecars, a main container and its preStop hook. Each writes its name to `notes` when it ends."""

    def container(name: str, seconds: float, **more: object) -> dict[str, object]:
        script = f'trap "sleep {seconds}; echo {name} >> {notes}; exit" TERM; while :; do sleep 0.1; done'
        return {'name': name, 'image': 'host:/bin/sh', 'args': ['-c', script], **more}

    hook = {'preStop': {'exec': {'command': ['sh', '-c', f'sleep 1; echo hook >> {notes}']}}}
    unanswered = {'preStop': {'httpGet': {'port': 1}}}
    always = {'restartPolicy': 'Always'}
    sidecars = [container('first', 0, **always, lifecycle=unanswered), container('second', 0.3, **always)]
    return pod('ordered', '', initContainers=sidecars, containers=[container('main', 0.6, lifecycle=hook)])


@pytest.mark.parametrize('number', [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
@pytest.mark.repetition('number')
def test_an_interrupted_up_ends_all_that_it_has_started(
    new_cluster: Callable[[], LocalCluster], number: signal.Signals
) -> None:
    cluster = new_cluster()
    with begin(cluster) as starting:
        starting.send_signal(number)
        assert starting.wait(60) == (130 if number == signal.SIGINT else -number)
    assert gone(cluster)


def test_of_two_concurrent_ups_one_starts_the_cluster_and_both_succeed(new_cluster: Callable[[], LocalCluster]) -> None:
    cluster = new_cluster()
    with begin(cluster) as first:
        second = cluster.up(*SMALL)
        assert 'already runs' in second.stderr
        assert first.wait(60) == 0
    assert cluster.kctl('cluster', 'list').stdout.count(str(cluster.data)) == 1
    assert 'starts it again' in cluster.down().stderr
    assert gone(cluster)


def test_pods_get_their_grace_period_and_inherit_no_descriptor_of_the_callers_shell(
    new_cluster: Callable[[], LocalCluster], tmp_path: Path
) -> None:
    cluster = new_cluster()
    with open(tmp_path / 'lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        done = subprocess.run(
            command(cluster), env=cluster.environment, check=True, pass_fds=(lock.fileno(),), timeout=90
        )
        assert done.returncode == 0
    with open(tmp_path / 'lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    slow = f'trap "sleep 6; echo whole > {tmp_path}/end; exit" TERM; ls /proc/$$/fd > {tmp_path}/fds; '
    slow += 'while :; do sleep 0.1; done'
    cluster.kctl('apply', '-f', '-', stdin=pod('slow', slow, terminationGracePeriodSeconds=60))
    cluster.kctl('apply', '-f', '-', stdin=ordered_pod(tmp_path / 'order'))
    cluster.kctl('wait', 'pod/slow', 'pod/ordered', '--for=condition=Ready', '--timeout=60s')
    supervisor(cluster).suspend()
    cluster.down()
    assert gone(cluster)
    assert (tmp_path / 'end').read_text() == 'whole\n'
    assert (tmp_path / 'order').read_text().split() == ['hook', 'main', 'second', 'first']
    assert set((tmp_path / 'fds').read_text().split()) <= {'0', '1', '2', '10'}  # 10: the shell's own


def test_a_cluster_ends_when_its_owner_process_ends(new_cluster: Callable[[], LocalCluster]) -> None:
    cluster = new_cluster()
    owner = f'import subprocess, sys; sys.exit(subprocess.run({command(cluster, "--with-parent")!r}).returncode)'
    cluster.run(sys.executable, '-c', owner)
    assert gone(cluster)
    assert 'has ended' in (cluster.data / 'logs' / 'supervisor.log').read_text()


def test_a_cluster_ends_with_its_directory_and_another_can_be_made_there(
    new_cluster: Callable[[], LocalCluster],
) -> None:
    cluster = new_cluster()
    cluster.up(*SMALL)
    cluster.kctl('apply', '-f', '-', stdin=pod('left', 'exec sleep 86399'))
    cluster.kctl('wait', 'pod/left', '--for=condition=Ready', '--timeout=60s')
    shutil.rmtree(cluster.data, ignore_errors=True)
    cluster.up(*SMALL)
    assert [p for p in psutil.process_iter(['cmdline']) if p.info['cmdline'] == ['sleep', '86399']] == []
    assert cluster.get('pods')['items'] == []
    cluster.kctl('cluster', 'delete', '--yes', '--data-dir', str(cluster.data))
    assert not cluster.data.exists()
    assert gone(cluster)


def test_deleting_a_copy_of_the_directory_leaves_the_original_alone(new_cluster: Callable[[], LocalCluster]) -> None:
    cluster = new_cluster()
    cluster.up(*SMALL, '--sandbox', 'tracing')  # its pods have their tokens in the node's directory in memory
    cluster.kctl('apply', '-f', '-', stdin=pod('kept', 'exec sleep 86398'))
    cluster.kctl('wait', 'pod/kept', '--for=condition=Ready', '--timeout=60s')
    before = supervisor(cluster)
    copy = new_cluster().data
    subprocess.run(['cp', '-aT', cluster.data, copy], check=False)  # a temporary file may vanish meanwhile
    [checkpoint] = Checkpoints(Env.real(), copy / 'node-1').load()
    assert checkpoint.handle.directory == f'{copy}/node-1/pods/{checkpoint.uid}'
    cluster.kctl('cluster', 'delete', '--yes', '--data-dir', str(copy))
    assert not copy.exists()
    assert supervisor(cluster) == before
    assert psutil.Process(checkpoint.handle.pid).children()
    assert (cluster.data / 'node-1' / 'memory' / checkpoint.uid).is_dir()
    cluster.down()
    assert gone(cluster)


@pytest.mark.parametrize('event', ['deleted', 'moved away', 'moved here'])
def test_up_replaces_a_cluster_that_has_not_noticed_the_loss_of_its_directory(
    new_cluster: Callable[[], LocalCluster], event: str
) -> None:
    cluster = new_cluster()
    cluster.up(*SMALL)
    cluster.kctl('create', 'configmap', 'earlier')
    old = supervisor(cluster)
    elsewhere = cluster.data.with_name('elsewhere')
    for process in [old, *old.children()] if event == 'deleted' else [old]:
        process.suspend()
    if event == 'deleted':
        shutil.rmtree(cluster.data)
    else:
        cluster.data.rename(elsewhere)
    if event == 'moved here':
        cluster.data = elsewhere
    assert 'The cluster is up' in cluster.up(*SMALL).stderr
    assert wait_for_exit([old], 0) == []
    assert ('earlier' in cluster.kctl('get', 'configmaps').stdout) == (event == 'moved here')


def test_up_waits_for_a_cluster_that_is_stopping_and_starts_it_again(
    new_cluster: Callable[[], LocalCluster], tmp_path: Path
) -> None:
    cluster = new_cluster()
    cluster.up(*SMALL)
    asked = tmp_path / 'asked'
    may_end = tmp_path / 'may-end'
    script = f'trap "touch {asked}" TERM; touch {tmp_path}/runs; until [ -e {may_end} ]; do sleep 0.1; done'
    cluster.kctl('apply', '-f', '-', stdin=pod('slow', script, terminationGracePeriodSeconds=60))
    until_sync((tmp_path / 'runs').exists)
    old = supervisor(cluster)
    old.terminate()
    until_sync(asked.exists)
    with subprocess.Popen(command(cluster), env=cluster.environment, stderr=subprocess.PIPE, text=True) as up:
        first = up.stderr.readline()
        may_end.touch()
        assert 'is stopping' in first
        assert 'The cluster is up' in up.stderr.read()
    assert supervisor(cluster) != old
