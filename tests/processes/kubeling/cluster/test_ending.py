"""What `down` waits for, and what `delete` deletes."""

import subprocess
from pathlib import Path

import psutil
import pytest

from kcore.env import Env
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.cluster.directory.removal import remove

CLUSTER = ('.lock', 'cluster.json', 'kubeconfig', 'pki/ca.key', 'node-1/pods/x', 'store-2.4/wal', 'logs/api-1.log')


def test_a_zombie_process_counts_as_ended() -> None:
    with subprocess.Popen(['cat'], stdin=subprocess.PIPE) as child:
        process = psutil.Process(child.pid)
        assert wait_for_exit([process], 0) == [process]
        process.kill()
        assert wait_for_exit([process], 60) == []
        assert process.status() == psutil.STATUS_ZOMBIE
    assert wait_for_exit([process], 60) == []


@pytest.mark.parametrize(
    ('others', 'kept'),
    [
        ((), []),
        (('thesis.tex', 'images/cat.png'), ['images', 'logs', 'thesis.tex']),
        (('api-2.yaml', 'node-18.tar.gz', 'store-1.bak'), ['api-2.yaml', 'logs', 'node-18.tar.gz', 'store-1.bak']),
    ],
)
def test_only_the_files_of_the_cluster_are_deleted(tmp_path: Path, others: tuple[str, ...], kept: list[str]) -> None:
    data = tmp_path / 'data'
    for name in (*CLUSTER, *others, '../host/file'):
        (data / name).parent.mkdir(parents=True, exist_ok=True)
        (data / name).touch()
    (data / 'node-1' / 'volume').symlink_to(tmp_path / 'host')
    assert remove(data, Env.real()) == kept == sorted(path.name for path in data.glob('*'))
    assert data.exists() == bool(kept)
    assert all((data / name).exists() for name in others)
    assert (tmp_path / 'host' / 'file').exists()
