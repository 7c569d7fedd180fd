"""Smoke tests of every benchmark, so that none rots. CI imports them all, and runs `watch`."""

import importlib
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from bench import control_plane, goals, store
from bench.catalogue import BENCHMARKS
from bench.common import CannotRun, Settings
from bench.control_plane.setups import Setup
from bench.figures import Figures, Result
from bench.sizes import WORKS
from tests.support.paths import ROOT
from tests.support.repetitions import in_ci


def bench(*argv: str) -> list[dict[str, object]]:
    done = subprocess.run(
        [sys.executable, '-m', 'bench', *argv, '--smoke', '--seconds', '0.1'],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


NAMES = 'put watch get cas lease failover restart schedule definitions cluster footprint scale proxy logs'


def test_each_benchmark_can_be_imported():
    for name in BENCHMARKS:
        assert callable(importlib.import_module(f'bench.{name.replace("-", "_")}').run)


@pytest.mark.parametrize('name', in_ci(['watch'], of=NAMES.split()))
def test_a_benchmark_runs_and_prints_figures(name: str):
    figures = bench(name)
    assert figures
    for figure in figures:
        assert {'bench', 'case', 'metric', 'value', 'runs'} <= figure.keys()


@pytest.mark.parametrize('name', in_ci(['get'], of=list(WORKS)))
def test_a_benchmark_of_the_store_takes_clients_and_sizes(name: str):
    cases = {figure['case'] for figure in bench(name, '--clients=3', '--keys=7', '--value-bytes=99')}
    [case] = cases
    assert {'7 keys', '99 bytes'} < set(case.split(', '))
    assert '3 c' in case


@pytest.mark.repetition
def test_the_benchmark_of_the_control_plane_counts_the_writes_of_each_operation():
    cases = ('deployments', 'get-pods/json-http1', 'list-custom/json-http2', 'watch-pods/protobuf-http2', 'webhook')
    cases += ('get-converted', 'list-converted')
    figures = bench('control-plane', *(f'--case={case}' for case in cases))
    writes = {figure['case']: figure['value'] for figure in figures if figure['metric'] == 'writes'}
    assert writes.keys() == set(cases)
    assert writes['deployments'] >= 3, 'a pod is created, is bound, and gets an Event'
    assert writes['watch-pods/protobuf-http2'] >= 0.2, 'five watchers share a write'


@pytest.mark.repetition
def test_the_benchmark_of_breadth_compares_two_sizes_of_what_has_no_peer():
    times = [figure for figure in bench('breadth', '--case=own') if figure['metric'] == 'cpu_ms']
    cases = {figure['case'] for figure in times if figure['ratio']}
    assert {'own: back up 10 pods', 'own: dashboard, the table of 10 pods', 'own: change one of 10 Ingresses'} <= cases


@pytest.mark.repetition
@pytest.mark.needs('nginx', 'h2load')
def test_the_benchmark_of_breadth_compares_the_ingress_with_nginx():
    cases = {figure['case'] for figure in bench('breadth', '--case=ingress') if figure.get('ratio')}
    assert {'ingress: TLS, new connections', 'ingress: requests to 100 hosts with 500 paths each'} <= cases


@pytest.mark.repetition
@pytest.mark.needs('etcd')
def test_the_benchmark_of_breadth_compares_both_protocols_of_the_store_with_etcd():
    cases = {figure['case'] for figure in bench('breadth', '--case=store') if figure.get('ratio')}
    assert {f'store: a restore, {way}, store of 1,000 keys' for way in ("etcd's protocol", 'native')} <= cases


def test_a_setup_pins_the_processes_that_start_in_it():
    before = os.sched_getaffinity(0)
    with Setup(cores=1).pinned():
        cores = subprocess.check_output([sys.executable, '-c', 'import os; print(len(os.sched_getaffinity(0)))'])
    assert int(cores) == 1
    assert os.sched_getaffinity(0) == before


def test_a_comparison_without_the_programs_of_kubernetes_says_how_to_install_them(tmp_path: Path):
    with pytest.raises(CannotRun, match=r'^kube-apiserver is not in .*micromamba create'):
        control_plane.run(Settings(kubernetes=True, programs=tmp_path))


@pytest.mark.parametrize('case', ['objects', 'containers-of-a-pod', 'applications', 'store-watchers'])
@pytest.mark.repetition
def test_the_growth_benchmark_compares_two_sizes(case: str):
    assert f'{case}/growth' in {figure['case'] for figure in bench('growth', f'--case={case}')}


@pytest.mark.needs('nginx', 'wrk', 'h2load')
@pytest.mark.repetition
def test_the_ingress_benchmark_compares_with_nginx():
    figures = {figure['metric']: figure for figure in bench('ingress')}
    assert figures['requests_per_s']['value'] > 0 < figures['requests_per_s']['peer_value']
    assert figures['errors']['value'] == 0


@pytest.mark.needs('busybox', 'nginx', 'wrk', 'userns')
@pytest.mark.repetition
def test_the_image_benchmark_pulls_builds_and_starts_a_container():
    figures = bench('images', '--case=pull', '--case=build', '--case=start')
    measured = {figure['case'] for figure in figures if figure['value']}
    assert {'pull and unpack', 'rebuild', 'start, plain process', 'start, image container'} <= measured


@pytest.mark.needs('busybox', 'nginx', 'proot', 'redis', 'wrk', 'userns')
@pytest.mark.repetition
def test_the_tracing_sandbox_is_measured_beside_both_peers():
    compared = {figure['case'] for figure in bench('images', '--case=sandboxes') if figure['ratio']}
    assert {'beside PRoot: Redis', 'beside PRoot: fork and exec', 'beside namespaces: start of a pod'} <= compared


@pytest.mark.needs('busybox', 'nginx', 'postgres', 'redis', 'wrk', 'userns')
@pytest.mark.repetition
def test_the_check_of_file_permissions_is_measured_beside_none():
    compared = {figure['case'] for figure in bench('images', '--case=permissions') if figure['ratio']}
    assert {'beside no checks: pgbench', 'beside no checks: start as a user'} <= compared


@pytest.mark.needs('busybox', 'gosu', 'postgres', 'userns')
@pytest.mark.repetition
def test_the_benchmark_of_a_saved_cluster_queries_the_database_of_a_copy():
    assert 'query_s' in {figure['metric'] for figure in bench('saved') if figure['value']}


@pytest.mark.needs('lab', 'strace')
@pytest.mark.repetition
def test_the_benchmark_of_slow_hardware_measures_each_event():
    assert {'large_value_s', 'failover_s', 'catching_up_s'} <= {figure['metric'] for figure in bench('slow')}


@pytest.mark.needs('lab')
def test_slow_disks_are_not_measured_if_strace_cannot_attach(tmp_path, monkeypatch):
    (tmp_path / 'strace').symlink_to('/bin/false')
    monkeypatch.setenv('PATH', str(tmp_path), prepend=os.pathsep)
    with pytest.raises(AssertionError, match='strace could not attach'):
        bench('slow')


@pytest.mark.needs('chromium')
@pytest.mark.repetition
def test_the_dashboard_benchmark_opens_a_list():
    assert {'first_rows_ms', 'heap_mb'} <= {figure['metric'] for figure in bench('dashboard') if figure['value']}


@pytest.mark.needs('etcd')
@pytest.mark.parametrize(
    ('name', 'protocol'), [('watch', 'etcd'), pytest.param('lease', 'native', marks=pytest.mark.repetition)]
)
def test_a_comparison_names_peer_value_and_ratio(name: str, protocol: str):
    compared = [f for f in bench(name, '--vs', 'etcd', '--protocol', protocol) if 'peer' in f]
    assert compared
    for figure in compared:
        assert str(figure['peer']).startswith('etcd 3.')
        assert isinstance(figure['peer_value'], float | int)
        assert 'ratio' in figure


@pytest.mark.needs('etcd')
@pytest.mark.repetition
def test_the_move_benchmark_goes_both_ways():
    assert [figure['metric'] for figure in bench('move') if figure['value']] == ['to_etcd_s', 'back_s']


def test_the_table_of_the_store_says_which_targets_are_met() -> None:
    def figures(**values: float) -> Figures:
        found = Figures()
        found.add(**values)
        return found

    results = [
        Result(
            'put', '100 clients', figures(ops_per_s=900, p99_ms=10), ('etcd 3.5.1', figures(ops_per_s=1000, p99_ms=20))
        ),
        Result('failover', goals.FAILOVER, figures(median_ms=90), ('etcd 3.5.1', figures(median_ms=1200))),
        Result('cas', '16 contenders', figures(wins_per_s=800), None),
    ]
    assert store.table(results)[2:] == [
        '| put, 100 clients | ops_per_s | ≥ 1× | 900.0 | 1,000.0 (etcd 3.5.1) | 0.90 | **no** |',
        '| put, 100 clients | p99_ms | ≤ 1× | 10.0 | 20.0 (etcd 3.5.1) | 0.50 | yes |',
        '| cas, 16 contenders | wins_per_s | ≥ 4× | 800.0 | – | – | – |',
        '| failover, kill -9 leader, 20 trials | median_ms | ≤ 500 | 90.0 | 1,200.0 (etcd 3.5.1) | 0.07 | yes |',
    ]
