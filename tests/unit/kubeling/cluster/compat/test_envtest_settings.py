"""What `kctl envtest` writes, and what its `kube-apiserver` makes of upstream's flags."""

import random
from pathlib import Path

import pytest
from pydantic import ValidationError

from kcore.bad_setting import BadSetting
from kcore.features.gates import DEFAULT
from kctl.main import main
from kubeling.cluster.compat.envtest import apiserver
from kubeling.cluster.compat.flags import Flags, run

USUAL = ['--secure-port=1', '--etcd-servers=http://127.0.0.1:2', '--client-ca-file=ca', '--kubernetes-version=1.34']


@pytest.fixture
def project(tmp_path, monkeypatch):
    below = tmp_path / 'internal' / 'controller'
    below.mkdir(parents=True)
    (tmp_path / '.git').mkdir()
    monkeypatch.chdir(below)
    monkeypatch.setenv('XDG_CACHE_HOME', str(tmp_path / 'cache'))
    monkeypatch.delenv('ENVTEST_K8S_VERSION', raising=False)
    return tmp_path


@pytest.mark.parametrize(
    ('files', 'said'),
    [
        ({}, f'Kubernetes {DEFAULT.release}, with no controllers'),
        ({'go.mod': 'require k8s.io/api v0.35.1 // indirect\n// k8s.io/api v0.33.0'}, '1.35 (from ../../go.mod)'),
        ({'go.mod': 'k8s.io/api v0.0.0\nk8s.io/api => k8s.io/api v0.34.2\nsigs.k8s.io/api v0.36.0'}, '1.34 (from'),
        ({'go.mod': 'k8s.io/api v0.35.0', 'Makefile': '\ufeffENVTEST_K8S_VERSION = 1.34.x\r\n'}, '1.34 (from ../../M'),
        ({'go.mod': 'k8s.io/api v0.35.0', 'Makefile': 'ENVTEST_K8S_VERSION ?= $(shell go list)'}, '1.35 (from'),
        ({'Makefile': 'ENVTEST_K8S_VERSION := 1.28.3'}, 'asks for Kubernetes 1.28; Kubeling serves 1.33 to'),
    ],
)
def test_the_release_is_that_of_the_project(project, capsys, files, said):
    for name, text in files.items():
        (project / name).write_text(text)
    assert main(['envtest']) == 0
    assert said in capsys.readouterr().err


def test_no_file_above_the_repository_decides_the_release(project, capsys):
    (project / 'go.mod').write_text('k8s.io/api v0.34.0')
    (project / 'internal' / '.git').touch()
    assert main(['envtest']) == 0
    assert f'Kubernetes {DEFAULT.release}, with' in capsys.readouterr().err


@pytest.mark.parametrize('flag', ['--with=gc,nodes', '--kubernetes-version=1.20', '--dir=.'])
def test_a_mistake_prints_no_variables_and_replaces_no_program(project, capsys, flag):
    Path('kubectl').write_text('mine')
    assert main(['envtest', flag]) == 1
    assert not capsys.readouterr().out
    assert {path.name: path.read_text() for path in Path().iterdir()} == {'kubectl': 'mine'}


def test_shells_with_other_switches_have_programs_of_their_own(project):
    for flags in ([], ['--with=gc'], ['--with=gc,pods'], ['--with=pods']):
        assert main(['envtest', *flags]) == 0
    assert len(list(project.glob('cache/kubeling/envtest/*/kube-apiserver'))) == 3


@pytest.mark.parametrize(
    ('flags', 'setting', 'value', 'warning'),
    [
        ('--tls-cert-file a', 'tls_cert', Path('a'), ''),
        ('--anonymous-auth=false --v=4', 'anonymous_auth', False, ''),
        ('--api-audiences=a --api-audiences=b,c', 'api_audiences', ('a', 'b', 'c'), ''),
        ('--service-node-port-range=1-9', 'node_port_max', 9, ''),
        ('--service-node-port-range=30000+100', 'node_port_max', 30100, ''),
        ('--service-node-port-range=30000', 'node_port_max', 30000, ''),
        ('--service-node-port-range=0-65535', 'node_port_min', 1, ''),
        ('--max-requests-inflight=0 --max-mutating-requests-inflight=0', 'max_requests_inflight', 0, ''),
        ('--service-cluster-ip-range=fd00::/108,10.0.0.0/24', 'service_cidr', 'fd00::/108,10.0.0.0/24', ''),
        ('--service-cluster-ip-range=10.1.0.1/16', 'service_cidr', '10.1.0.0/16', ''),
        ('--request-timeout=1m30s', 'request_timeout_s', 90, ''),
        ('--event-ttl=2h', 'event_ttl_s', 7200, ''),
        ('--event-ttl=0', 'event_ttl_s', 3600, '--event-ttl=0 is ignored'),
        ('--emulated-version=orchard=1.2,kube=1.33', 'kubernetes_version', '1.33', ''),
        (
            '--etcd-servers=127.0.0.1:3,http://127.0.0.1:4/',
            'storage',
            'kstore://127.0.0.1:2,127.0.0.1:3,127.0.0.1:4',
            '',
        ),
        ('--service-account-issuer=a --service-account-issuer=b', 'service_account_issuer', 'a', 'of b are not'),
        ('--oidc-required-claim=a=b,c --oidc-username-prefix -', 'oidc_required_claim', ('a=b,c',), ''),
        ('--audit_log_maxsize=0', 'audit_log_maxsize', 0, ''),
        ('--audit-log-path -', 'audit_log_path', None, 'without --audit-policy-file'),
        ('--audit-policy-file=a', 'audit_policy_file', None, 'without --audit-log-path'),
        ('--feature-gates=kube:ImageVolume=true', 'feature_gates', ('ImageVolume=true',), ''),
        ('--runtime-config=api/all', 'runtime_config', ('api/all',), ''),
        ('--bind-address=::1', 'listen', '[::1]:1', ''),
        ('--service-cluster-ip-range=10.1.0.0/16,fd00::/112', 'service_cidr', '10.1.0.0/16,fd00::/112', ''),
        ('--feature-gates=No=true,ImageVolume=true', 'feature_gates', ('ImageVolume=true',), 'No=true is ignored'),
        ('--runtime-config=a/v1=true,api/all=true', 'runtime_config', ('api/all=true',), 'a/v1=true is ignored'),
        ('--enable-admission-plugins=AlwaysDeny,Priority', 'enable_admission_plugins', ('Priority',), 'AlwaysDeny is'),
        ('--disable-admission-plugins=AlwaysDeny,Priority', 'disable_admission_plugins', ('Priority',), ''),
        ('--authorization-mode=RBAC,ABAC,Node', 'authorization_modes', ('RBAC', 'Node'), 'ABAC is ignored'),
        ('--authorization-config=a', 'authorization_config', Path('a'), ''),
        ('--authentication-config=a', 'authentication_config', Path('a'), ''),
        ('--authentication-token-webhook-config-file=a', 'authentication_token_webhook_version', 'v1beta1', ''),
        ('--authentication-token-webhook-cache-ttl=0', 'authentication_token_webhook_cache_ttl_s', 0, ''),
        ('--requestheader-client-ca-file=a', 'requestheader_username_headers', (), ''),
        ('--enable-bootstrap-token-auth', 'enable_bootstrap_token_auth', True, ''),
        ('--profiling --bind-address=', 'listen', '127.0.0.1:1', '--profiling is ignored'),
    ],
)
def test_a_flag_is_applied_or_named(flags, setting, value, warning):
    warnings: list[str] = []
    config = apiserver.settings(Flags([*USUAL, '', *flags.split()]), Path(), warnings.append)
    assert getattr(config, setting) == value
    assert [warning in text for text in warnings] == [True] * bool(warning)


def test_an_unusable_flag_ends_the_program_with_one_line(capsys):
    assert run('kube-apiserver', apiserver.main, [*USUAL, '--cert-dir=.', '--audit-log-maxsize=x']) == 2
    assert capsys.readouterr().err.startswith('kube-apiserver (Kubeling): --audit-log-maxsize: ')


def test_random_flags_are_refused_or_taken():
    rng = random.Random(1)
    words = ['--', '-', '=', ',', '', 'x', 'http://[', 'etcd-servers', 'feature-gates', 'service-node-port-range', '1']
    taken = 0
    for _ in range(60):
        flags = ['--' + ''.join(rng.choices(words, k=3)), ''.join(rng.choices(words, k=2))]
        try:
            taken += bool(apiserver.settings(Flags([*USUAL, *flags]), Path(), lambda _: None))
        except BadSetting, ValidationError:
            continue
    assert 0 < taken < 60
