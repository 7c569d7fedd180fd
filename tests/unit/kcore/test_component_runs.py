"""The record of a component's processes."""

from kcore.contracts.components import Run, Runs
from kcore.env import Env


def test_a_record_of_runs_that_is_missing_or_cut_off_reads_as_none(tmp_path):
    disk = Env.real().disk
    path = tmp_path / 'runs'
    assert Runs.load(disk, path) is None
    runs = Runs('etcd', 'etcd', 'kstore', 'etcd.log', 0, Run('2030-01-02T03:04:05Z', 1, 0))
    runs.save(disk, path)
    assert Runs.load(disk, path) == runs
    path.write_bytes(path.read_bytes()[:20])
    assert Runs.load(disk, path) is None
