"""Which programs the benchmarks and the twin take, and what they say if one ends."""

import contextlib

import pytest

from bench.common import CannotRun, etcds
from scripts.lab.upstream import SetupError, Side, program
from scripts.lab.waiting import until_sync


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
