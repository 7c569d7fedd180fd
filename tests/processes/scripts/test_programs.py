"""Which programs the benchmarks and the twin take, and what they say if one ends."""

import contextlib

import pytest

from bench.common import CannotRun, etcds
from kcore.env import Env
from kubeling.cluster.compat.envtest import assets
from tests.lab.genuine import require_real_cluster
from tests.lab.upstream import SERVICE_CIDR, SetupError, Side, program
from tests.lab.waiting import until_sync
from tests.twin.__main__ import main as twin
from tests.twin.sides import new_side, start_ours


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Writes a program that prints a version. Only the folder `path` is on the PATH."""
    monkeypatch.setenv('PATH', str(tmp_path / 'path'))

    def write(name, version):
        file = tmp_path / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(f'#!/bin/sh\necho Version: {version}\n')
        file.chmod(0o755)
        return file

    program.cache_clear()
    yield write
    program.cache_clear()


def test_a_benchmark_takes_the_named_etcd_or_that_of_the_path(install, tmp_path):
    install('path/etcd', '7.0.1')
    named = install('named/etcd', '8.0.2')
    assert etcds()[0].name == 'etcd 7.0.1'
    assert [side.name for side in etcds(named.parent)] == ['etcd 8.0.2']
    with pytest.raises(CannotRun, match='--bin: there is no etcd in'):
        etcds(tmp_path)


def test_kubernetes_takes_the_named_etcd_and_says_when_it_passes_over_that_of_the_path(install, capsys):
    on_path = install('path/etcd', '7.0.1')
    bundled = install('bundle/etcd', '8.0.2')
    on_path.with_name('kube-apiserver').symlink_to(install('bundle/kube-apiserver', '1.34.3'))
    assert program('etcd', on_path.parent) == str(on_path)
    assert capsys.readouterr().err == ''
    assert program('etcd', None) == str(bundled)
    assert f'and not {on_path}' in capsys.readouterr().err


@pytest.mark.parametrize(
    ('command', 'text'),
    [
        (['/bin/sh', '-c', 'echo "[$HTTPS_PROXY]" >&2; exit 3'], r'ended with 3:\n\[\]'),
        (['/no/such/program'], r'ended with 126:\ncannot run /no/such/program: No such file'),
    ],
)
def test_a_program_that_ends_is_reported_with_its_log(tmp_path, monkeypatch, command, text):
    monkeypatch.setenv('HTTPS_PROXY', 'http://127.0.0.1:1')
    with contextlib.ExitStack() as stack:
        side = Side('real', tmp_path, stack)
        side.start('api', *command)
        with pytest.raises(SetupError, match=text):
            until_sync(side.check)


@pytest.fixture
def stand_ins(tmp_path, monkeypatch):
    """The programs of `kctl envtest`, each behind a script of the user's that does not mention Kubeling."""
    monkeypatch.setenv('PATH', str(tmp_path / 'path'))  # without a kubectl, `kctl` takes its place
    assets.write(tmp_path / 'own', '1.34', '', Env.real())
    (tmp_path / 'path').mkdir()
    for file in (tmp_path / 'own').iterdir():
        wrapper = tmp_path / 'path' / file.name
        wrapper.write_text(f'#!/bin/sh\nexec {file} "$@"\n')
        wrapper.chmod(0o755)
    program.cache_clear()
    monkeypatch.setattr('tests.lab.guard.begin', lambda name: None)  # it would take over this process's signals
    return tmp_path / 'path'


@pytest.mark.parametrize(
    'line',
    [
        'access --bin {bin} --answers {file} --seeds 1',
        'admission --bin {bin} --answers {file} --seeds 1',
        'custom --bin {bin} --answers {file} --seeds 1',
        'controllers --bin {bin} --answers {file} --seeds 1',
        'scenarios --bin {bin} --record job',
        'scenarios',
        'churn --bin {bin}',
        '--bin {bin}',
        '--emulate 1.33',
        'kctl',
        'kctl-scripts {bin}',
    ],
)
def test_the_twin_refuses_kubelings_programs_as_the_real_side(stand_ins, tmp_path, capsys, line):
    assert twin(line.format(bin=stand_ins, file=tmp_path / 'answers').split()) == 2
    assert 'is Kubeling, and a comparison needs the real program' in capsys.readouterr().err
    assert not (tmp_path / 'answers').exists()


def test_a_benchmark_refuses_kubelings_store_as_its_etcd(stand_ins):
    with pytest.raises(CannotRun, match='etcd is Kubeling'):
        etcds(stand_ins)


@pytest.fixture(scope='module')
def our_kubeconfig():
    with new_side('ours', None) as side:
        start_ours(side, SERVICE_CIDR)
        side.wait_until_ready()
        yield side.kubeconfig


@pytest.mark.parametrize(
    'line',
    [
        pytest.param('races --record {cluster} --answers {file}', marks=pytest.mark.needs('linux')),
        pytest.param('pods --real {cluster} --record --answers {file}', marks=pytest.mark.needs('linux')),
        '--real {cluster}',
    ],
)
def test_the_twin_refuses_kubelings_server_as_the_real_cluster(our_kubeconfig, tmp_path, monkeypatch, capsys, line):
    monkeypatch.setattr('tests.lab.guard.begin', lambda name: None)
    assert twin(line.format(cluster=our_kubeconfig, file=tmp_path / 'answers').split()) == 2
    assert 'its API server is Kubeling' in capsys.readouterr().err
    assert not (tmp_path / 'answers').exists()


def test_a_real_control_plane_is_refused_if_one_of_its_nodes_is_kubeling():
    def node(name, version):
        return {'metadata': {'name': name}, 'status': {'nodeInfo': {'kubeletVersion': version}}}

    version = {'gitVersion': 'v1.34.3', 'goVersion': 'go1.24.11'}
    require_real_cluster(version, [node('a', 'v1.34.3')])
    with pytest.raises(SetupError, match='its node b is Kubeling'):
        require_real_cluster(version, [node('a', 'v1.34.3'), node('b', 'v1.34.3-kubeling.0.7.0')])
