"""Which programs `--control-plane upstream` takes, and which settings it refuses. Scripts stand for the programs."""

import json
import os
import shutil
from pathlib import Path

import pytest

from kcore.env import Env
from kubeling.build.platforms import Platform
from kubeling.cluster.compat.kind import config, plan
from kubeling.cluster.directory.logs import LOG_BYTES_MAX
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import readiness
from kubeling.cluster.lifecycle.preparation import layout_for
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.layout import API_SERVER, PROGRAMS, SCHEDULER
from kubeling.cluster.settings.overrides import override
from kubeling.cluster.supervisor.upstream import rotate_in_place
from kubeling.cluster.upstream import download
from kubeling.cluster.upstream.plan import UpstreamPlan
from tests.support.registry.content import Entry
from tests.support.registry.server import RegistryServer


def script(version):
    return f'#!/bin/sh\necho Kubernetes v{version}\n'.encode()


def install(folder, version, names=PROGRAMS):
    folder.mkdir(exist_ok=True)
    for name in names:
        (folder / name).write_bytes(script(version))
        (folder / name).chmod(0o755)
    return str(folder)


@pytest.fixture
def layout(tmp_path, monkeypatch):
    """Makes the layout of a start. The PATH has only the folders `first` and `path`, and nothing is pulled unasked."""
    monkeypatch.setenv('PATH', f'{tmp_path}/first:{tmp_path}/path')
    monkeypatch.setenv('XDG_CACHE_HOME', str(tmp_path / 'cache'))
    (tmp_path / 'data').mkdir()
    usual = override(control_plane='upstream', image_sources=('catalogue',))
    return lambda **given: layout_for(tmp_path / 'data', usual | override(**given), Env.real())


@pytest.fixture
def official(monkeypatch):
    """A registry on loopback in the place of upstream's, with the images of 1.35.6."""
    with RegistryServer() as served:
        monkeypatch.setattr(download, 'REGISTRY', served.address)
        for name in PROGRAMS:
            path = f'usr/local/bin/{name}'
            layers = [[Entry(path, b'an older layer')], [Entry(f'./{path}', script('1.35.6'))], [Entry('go-runner')]]
            image = served.content.image(name, '', layers, architecture=str(Platform.own()).split('/')[1])
            served.content.index(name, 'v1.35.6', {str(Platform.own()): image})
        yield served


def flags_of(layout, role):
    return next(c.flags for c in UpstreamPlan(layout, Env.real()).components() if c.role == role)


def test_a_link_on_the_path_leads_to_all_programs_and_a_lone_api_server_is_passed_over(layout, tmp_path):
    install(tmp_path / 'first', '1.36.0', [API_SERVER])
    bundle = install(tmp_path / 'bundle', '1.34.3')
    (tmp_path / 'path').mkdir()
    (tmp_path / 'path' / API_SERVER).symlink_to(f'{bundle}/{API_SERVER}')
    settings = layout().settings
    assert (settings.control_plane_dir, settings.upstream_version) == (bundle, '1.34.3')


def test_a_release_that_the_path_lacks_is_pulled_once(layout, official, tmp_path, capfd):
    install(tmp_path / 'path', '1.34.3')
    settings = layout(kubernetes_version='1.35', image_sources=('registry',)).settings
    assert settings.upstream_version == '1.35.6'
    assert f'Pulling {official.address}/kube-scheduler:v1.35.6' in capfd.readouterr().err
    assert sorted(os.listdir(settings.control_plane_dir)) == ['.lock', *PROGRAMS]
    assert layout(kubernetes_version='1.35').settings.control_plane_dir == settings.control_plane_dir


def test_a_failed_pull_says_how_to_get_the_programs(layout, official):
    with pytest.raises(ClusterError, match=r'v1\.35\.99 cannot be pulled.*kubernetes-server.*--control-plane-dir'):
        layout(kubernetes_version='1.35.99', image_sources=('registry',))
    official.content.image('kube-scheduler', 'v1.35.6', [[Entry('other', b'x')]])
    with pytest.raises(ClusterError, match='has no /usr/local/bin/kube-scheduler'):
        layout(kubernetes_version='1.35', image_sources=('registry',))


def test_a_named_directory_is_never_passed_over(layout, tmp_path):
    install(tmp_path / 'path', '1.35.0')
    with pytest.raises(ClusterError, match=r'1\.35 is asked for, but the programs in .* are 1\.34\.3'):
        layout(control_plane_dir=install(tmp_path / 'named', '1.34.3'), kubernetes_version='1.35')
    mixed = install(tmp_path / 'mixed', '1.34.3', PROGRAMS[:2])
    with pytest.raises(ClusterError, match=r'cannot run .*kube-scheduler: No such file'):
        layout(control_plane_dir=mixed)
    with pytest.raises(ClusterError, match='different versions'):
        layout(control_plane_dir=install(Path(mixed), '1.33.4', PROGRAMS[2:]))


def test_a_cluster_keeps_its_control_plane_and_moves_only_to_the_next_release(layout, tmp_path):
    first = install(tmp_path / 'named', '1.34.3')
    layout(control_plane_dir=first, feature_gates=('OnlyUpstreamKnows=true',)).save(Env.real())
    install(tmp_path / 'path', '1.35.0')
    assert layout().settings.upstream_version == '1.34.3'
    assert layout(kubernetes_version='1.35').settings.upstream_gates == ('OnlyUpstreamKnows=true',)
    for version in ('1.33.4', '1.36.0'):
        with pytest.raises(ClusterError, match='can only move up by one minor release'):
            layout(control_plane_dir=install(tmp_path / version, version))
    with pytest.raises(ClusterError, match='holds a cluster with --control-plane upstream'):
        layout(control_plane='kubeling')
    shutil.rmtree(first)
    with pytest.raises(ClusterError, match=r'no control plane of Kubernetes 1\.34'):
        layout()


@pytest.mark.parametrize(
    'given', [{'pod_network': 'loopback'}, {'single_process': True}, {'apis': 2}, {'simulated_nodes': 1}]
)
def test_a_setting_of_our_control_plane_is_refused(layout, given):
    with pytest.raises(ClusterError, match="needs Kubeling's own API server"):
        layout(**given)


def test_the_api_server_keeps_to_its_prefix_of_an_etcd_and_compacts_only_on_request(layout, tmp_path):
    install(tmp_path / 'path', '1.34.3')
    never = '--etcd-compaction-interval=0'
    expected = {'--etcd-servers=http://127.0.0.1:2379', '--etcd-prefix=/mine/registry', never}
    assert expected <= set(flags_of(layout(storage='etcd://127.0.0.1/mine'), API_SERVER))
    assert never not in flags_of(layout(storage='etcd://127.0.0.1?compact=always'), API_SERVER)


def test_the_flags_in_kinds_patches_replace_ours_but_open_no_port(layout, tmp_path):
    install(tmp_path / 'path', '1.34.3')
    text = b"""
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
kubeadmConfigPatches:
  - |
    kind: ClusterConfiguration
    apiServer: {extraArgs: {enable-admission-plugins: AlwaysDeny, bind-address: 0.0.0.0}}
"""
    warnings = []
    planned = plan.plan(config.parse(text, 'file', warnings.append), 'kind', '', warnings.append, is_upstream=True)
    flags = flags_of(layout(**planned.settings.by_name), API_SERVER)
    shown = [flag for flag in flags if flag.startswith(('--enable-admission', '--bind'))]
    assert shown == ['--bind-address=127.0.0.1', '--enable-admission-plugins=AlwaysDeny']
    assert '--bind-address is ignored' in warnings[0]


def with_a_mounted_file(folder, component, flag, content):
    """The settings for a configuration of kind in which a flag names a mounted file."""
    (folder / 'file.yaml').write_text(content)
    patch = {'kind': 'ClusterConfiguration', component: {'extraArgs': {flag: '/mnt/file.yaml'}}}
    node = {'extraMounts': [{'hostPath': str(folder), 'containerPath': '/mnt'}]}
    cluster = {'kind': 'Cluster', 'apiVersion': 'kind.x-k8s.io/v1alpha4', 'nodes': [node]}
    text = json.dumps(cluster | {'kubeadmConfigPatches': [json.dumps(patch)]}).encode()
    return plan.plan(config.parse(text, 'file', print), 'kind', '', print, is_upstream=True).settings.by_name


@pytest.mark.parametrize('more', ['', ', kubeconfig: /etc/kubernetes/scheduler.conf'])
def test_the_schedulers_configuration_gets_the_clusters_kubeconfig(layout, tmp_path, more):
    install(tmp_path / 'path', '1.34.3')
    made = layout(**with_a_mounted_file(tmp_path, 'scheduler', 'config', f'clientConnection: {{qps: 7{more}}}'))
    UpstreamPlan(made, Env.real()).prepare()
    flags = dict(flag.split('=', 1) for flag in flags_of(made, SCHEDULER) if '=' in flag)
    connection = json.loads(Path(flags['--config']).read_text())['clientConnection']
    assert connection == {'qps': 7, 'kubeconfig': flags['--kubeconfig']}


def test_a_configuration_of_authorizers_replaces_the_mode(layout, tmp_path):
    install(tmp_path / 'path', '1.34.3')
    flags = flags_of(layout(**with_a_mounted_file(tmp_path, 'apiServer', 'authorization-config', '{}')), API_SERVER)
    assert [flag for flag in flags if '--authorization' in flag] == [f'--authorization-config={tmp_path}/file.yaml']


def test_a_mounted_path_inside_a_file_is_refused_with_its_flag_and_its_replacement(tmp_path):
    with pytest.raises(ClusterError, match=f'apiServer.extraArgs: --admission-control-.*write {tmp_path}/limits'):
        with_a_mounted_file(tmp_path, 'apiServer', 'admission-control-config-file', 'plugins: [{path: /mnt/limits}]')


@pytest.mark.both_loops
@pytest.mark.parametrize(('version', 'lines'), [('1.34.9', 0), ('1.35.2', 1)])
async def test_even_a_quiet_start_that_fails_names_an_untested_release(layout, tmp_path, capsys, version, lines):
    install(tmp_path / 'path', version)
    reports, supervisor = os.pipe()
    os.close(supervisor)
    with pytest.RaisesGroup(ClusterError):
        await readiness.up(layout(), reports, Env.real(), Progress(Env.real(), quiet=True))
    assert capsys.readouterr().err.count("never tested with upstream's programs") == lines


def test_a_full_log_is_rotated_under_its_writer(tmp_path):
    log = tmp_path / 'program.log'
    with log.open('ab', buffering=0) as writer:
        writer.truncate(LOG_BYTES_MAX)
        rotate_in_place(log)
        writer.write(b'later\n')
        rotate_in_place(log)
    assert log.read_bytes() == b'later\n'
    assert (tmp_path / 'program.log.1').stat().st_size == LOG_BYTES_MAX
