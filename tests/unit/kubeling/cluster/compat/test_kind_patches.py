"""The patches and mounts of kind's configuration, as far as the settings with which the components start."""

import json
from pathlib import Path

import pytest

from kapi.config import ApiConfig
from kcontrol.config import ControlConfig
from knode.node.config import NodeConfig
from kubeling.cluster.compat.kind import clusters, create
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.preparation import layout_for
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings import stored
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.kind import ENV, planned

EVERYTHING = """
featureGates: {A: true, B: true}
networking: {serviceSubnet: 10.1.0.0/16}
kubeadmConfigPatches:
- |
  kind: ClusterConfiguration
  metadata: {name: config}
  networking: {serviceSubnet: 10.0.0.0/16, podSubnet: 10.2.0.0/16, dnsDomain: c7.test}
  apiServer:
    certSANs: [api.test]
    extraVolumes: [{name: a, hostPath: /etc/kubernetes/own, mountPath: /inner}]
    extraArgs:
    - {name: audit-policy-file, value: /inner/policy.yaml}
    - {name: audit-log-path, value: /inner/audit.log}
    - {name: service-account-signing-key-file, value: /etc/kubernetes/pki/sa.key}
    - {name: oidc-required-claim, value: "a=b,c"}
    - {name: oidc-required-claim, value: d=e}
    - {name: authorization-config, value: /inner/authz.yaml}
    - {name: anonymous-auth, value: "false"}
    - {name: feature-gates, value: B=false}
  controllerManager: {extraArgs: {node-monitor-grace-period: 1m30s}}
  scheduler: {extraArgs: {config: /etc/kubernetes/own/scheduler.yaml}}
  ---
  kind: KubeletConfiguration
  maxPods: 20
  evictionHard: {memory.available: 1Gi, nodefs.available: 0%}
  maxParallelImagePulls: 3
  readOnlyPort: 10255
  syncFrequency: 0s
kubeadmConfigPatchesJSON6902:
- kind: ClusterConfiguration
  patch: |
    - {op: add, path: /apiServer/certSANs/-, value: other.test}
    - {op: add, path: /apiServer/extraArgs/-, value: {name: service-node-port-range, value: 80-90}}
nodes:
- role: worker
  extraMounts: [{hostPath: /two, containerPath: /data}]
  kubeadmConfigPatches:
  - |
    kind: JoinConfiguration
    nodeRegistration: {taints: [{key: a, value: b, effect: NoSchedule}], kubeletExtraArgs: {max-pods: "30"}}
- extraMounts: [{hostPath: /files, containerPath: /etc/kubernetes/own}, {hostPath: /one, containerPath: /data}]
  kubeadmConfigPatches: ["{kind: InitConfiguration, nodeRegistration: {taints: []}}"]
"""
REGISTRIES = """
containerdConfigPatches:
- |
  [plugins."io.containerd.grpc.v1.cri".registry]
  config_path = "/etc/containerd/own"
  mirrors."a.test:5000".endpoint = ["http://a.test:5000", "b.test/v2/cache/"]
  configs."b.test" = {auth = {username = "me", password = "secret"}, tls = {insecure_skip_verify = true}}
nodes:
- extraMounts:
  - {hostPath: hosts, containerPath: /etc/containerd/own}
  - {hostPath: logins, containerPath: /var/lib/kubelet/config.json}
"""


def patched(patch: str, role: str = 'control-plane'):
    nodes = [{'role': role, 'kubeadmConfigPatches': [patch]}, {}]
    return planned(f'nodes: {json.dumps(nodes)}')


def test_the_last_of_repeated_keys_counts_as_in_kind():
    found, warnings = patched('kind: ClusterConfiguration\nnetworking: {dnsDomain: a}\nnetworking: {dnsDomain: b}')
    assert found.settings == patched('kind: ClusterConfiguration\nnetworking: {dnsDomain: b}')[0].settings
    assert any(':3:1: key "networking" is repeated' in warning for warning in warnings), warnings


def test_patches_reach_the_components(tmp_path):
    found, warnings = planned(EVERYTHING)
    for warning, text in zip(warnings, ('claim is repeated', 'and so drops A', 'B=false here'), strict=True):
        assert text in warning
    assert found.gates == ['B=false']
    assert [(node.name, node.is_tainted) for node in found.nodes] == [('k-control-plane', False), ('k-worker', False)]
    layout = Layout(tmp_path).changed(found.settings | override(pod_network='private', stores=1, managers=1))
    layout = layout.changed(override(image_sources=('catalogue',)))
    assert layout.settings.tls_sans == ('api.test', 'other.test')
    _, *components = ClusterPlan(layout, ENV).components()
    models = zip((ApiConfig, ControlConfig, NodeConfig, NodeConfig), components, strict=True)
    api, manager, first, worker = (model.load(component.flags, prog=component.name) for model, component in models)
    assert (api.service_cidr, api.node_port_min, api.node_port_max) == ('10.0.0.0/16', 80, 90)
    assert (api.audit_policy_file, api.audit_log_path) == (Path('/files/policy.yaml'), Path('/files/audit.log'))
    assert api.service_account_signing_key_file == clusters.data_of('k') / 'pki/sa.key'
    assert api.authorization_config == Path('/files/authz.yaml')
    assert [str(api.mounted(path)) for path in ('/inner/hook', '/data/a', 'a')] == ['/files/hook', '/data/a', 'a']
    assert api.mounted('/etc/kubernetes/pki/ca.crt') == clusters.data_of('k') / 'pki/ca.crt'
    assert api.service_account_issuer == 'https://kubernetes.default.svc.c7.test'
    assert (api.oidc_required_claim, api.anonymous_auth) == (('a=b,c', 'd=e'), False)
    assert (manager.node_monitor_grace_period_s, manager.scheduler_config) == (90, Path('/files/scheduler.yaml'))
    assert manager.cluster_domain == 'c7.test'
    assert first.expects_images
    assert (first.pods, first.node_mounts) == (20, ('/files:/etc/kubernetes/own', '/one:/data'))
    assert (worker.pods, worker.node_mounts, worker.register_with_taints) == (30, ('/two:/data',), ('a=b:NoSchedule',))
    assert (worker.eviction_hard, worker.max_parallel_image_pulls) == ('memory.available<1Gi', 3)
    assert (worker.cluster_domain, worker.read_only_listen) == ('c7.test', f'{layout.node_address(2)}:10255')


def test_mirrors_and_logins_come_from_patches_and_mounted_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path('hosts/c.test').mkdir(parents=True)
    Path('hosts/c.test/hosts.toml').write_text('[host."https://d.test"]\nskip_verify = true\nheader = {}')
    Path('logins').write_text('{"auths": {"d.test": {"auth": "YTpi"}}}')
    found, [warning] = planned(REGISTRIES)
    assert 'hosts.toml: header is ignored' in warning
    settings = create.combined(override(registry_mirrors=('https://mine.test',)), found.settings).values
    assert settings.registry_mirrors == (
        'https://mine.test',
        'a.test:5000=http://a.test:5000',
        'a.test:5000=https://b.test/cache',
        'c.test=https://d.test',
    )
    assert settings.insecure_registries == ('a.test:5000', 'b.test', 'd.test')
    logins = json.loads(settings.registry_logins)['auths']
    assert logins == {'b.test': {'username': 'me', 'password': 'secret'}, 'd.test': {'auth': 'YTpi'}}


def test_logins_stay_in_private_files_of_their_cluster(tmp_path):
    layout = Layout(tmp_path, ClusterSettings(stores=1, nodes=1, registry_logins='hidden'))
    plan = ClusterPlan(layout, ENV)
    plan.prepare()
    layout.save(ENV)
    holders = [file for file in tmp_path.rglob('*.json') if 'hidden' in file.read_text()]
    assert [file.stat().st_mode & 0o777 for file in holders] == [0o600, 0o600]
    assert 'hidden' not in str((plan.components(), stored.travelling(layout.settings)))


@pytest.mark.parametrize(
    ('patch', 'named'),
    [
        ('{kind: ClusterConfiguration, etcd: {local: {dataDir: /a}}}', 'etcd.local.dataDir of ClusterConfiguration'),
        ('{kind: ClusterConfiguration, scheduler: {extraArgs: {v: 3}}}', 'scheduler.extraArgs.v of'),
        ('{kind: ClusterConfiguration, apiServer: {extraArgs: {tls-cert-file: /a}}}', '--tls-cert-file is ignored'),
        ('{kind: ClusterConfiguration, apiServer: {extraArgs: {token-auth-file: /a}}}', '/a is ignored: no extraM'),
        ('{kind: ClusterConfiguration, apiServer: {extraArgs: {audit-log-path: "-"}}}', 'without --audit-policy-file'),
        ('{kind: KubeletConfiguration, systemReserved: {cpu: 1}}', 'systemReserved.cpu of KubeletConfiguration'),
        ('{kind: JoinConfiguration, nodeRegistration: {name: a}}', 'does not read it on that node'),
        ('{kind: KubeProxyConfiguration, mode: ipvs}', 'mode of KubeProxyConfiguration'),
    ],
)
def test_a_field_without_effect_is_named_once(patch, named):
    [warning] = patched(patch)[1]
    assert named in warning


@pytest.mark.parametrize(
    ('patch', 'said'),
    [
        ('{kind: KubeletConfiguration, maxPods: many}', 'the kubelet: .*pods: must be a whole number'),
        ('{kind: KubeletConfiguration, syncFrequency: 5}', 'the kubelet: syncFrequency: '),
        ('{kind: InitConfiguration, nodeRegistration: {taints: [a]}}', 'taints of InitConfiguration must be a list'),
        ('{kind: InitConfiguration, nodeRegistration: {taints: [{key: a}]}}', 'must end with :NoSchedule'),
        ('{kind: ClusterConfiguration, networking: {dnsDomain: a b}}', "the domain 'a b'"),
        ('{kind: ClusterConfiguration, apiServer: {extraArgs: {event-ttl: x}}}', 'apiServer.extraArgs: --event-ttl'),
    ],
)
def test_a_wrong_value_is_refused_before_anything_starts(patch, said):
    with pytest.raises(ClusterError, match=said):
        patched(patch)


@pytest.mark.parametrize('name', ['docker.io/kindest/node', 'kindest/node:v1.35.0'])
def test_a_digest_selects_its_release(name):
    found, warnings = planned('', f'{name}@sha256:7416a61b42b1662ca6ca89f02028ac133a309a2a30ba309614e8ec94d976dc5a')
    assert (found.release, warnings) == ('1.34', [])


def test_the_file_may_have_the_numbers_and_gaps_that_go_takes():
    found, _ = planned('featureGates: {A: , B: yes}\nnodes: [~, {}]\nnetworking: {apiServerPort: 0x2003}')
    assert (found.gates, len(found.nodes), found.settings.values.port_base) == (['A=false', 'B=true'], 1, 0x2000)


def test_further_nodes_are_named_as_workers(tmp_path):
    Layout(tmp_path, ClusterSettings(is_kind=True, nodes=1, node_names=('k-control-plane',))).save(ENV)
    grown = layout_for(tmp_path, override(nodes=3), ENV)
    assert grown.settings.node_names == ('k-control-plane', 'k-worker', 'k-worker2')


def test_a_patched_flag_replaces_the_field_that_kind_makes_it_from():
    found, warnings = planned("""
runtimeConfig: {batch/v1: "false"}
kubeadmConfigPatches:
- "{kind: ClusterConfiguration, apiServer: {certSANs: [a.test], extraArgs: {runtime-config: api/all=true}}}"
- "{kind: ClusterConfiguration, apiServer: {certSANs: [b.test]}}"
- "{kind: JoinConfiguration, nodeRegistration: {kubeletExtraArgs: {node-labels: ingress-ready=true}}}"
nodes: [{labels: {node-role.kubernetes.io/worker: ""}}, {role: worker, labels: {tier: web}}]
""")
    assert (found.apis, found.nodes[1].labels) == (['api/all=true'], {'ingress-ready': 'true'})
    assert found.settings.values.tls_sans == ('a.test', 'b.test')
    for warning, text in zip(warnings, ('kind would make no cluster', 'drops tier', 'drops batch/v1'), strict=True):
        assert text in warning


def test_an_audit_log_without_a_mount_is_among_the_clusters_logs():
    found, warnings = planned(EVERYTHING.replace('/inner/audit.log', '/a'))
    assert 'k/logs/audit.log' in '\n'.join(warnings)
    assert any(flag.endswith('k/logs/audit.log') for flag in found.settings.values.component_flags)


def test_an_audit_log_whose_policy_no_mount_leads_to_is_ignored():
    flags = '{audit-log-path: "-", audit-policy-file: /a}'
    found, warnings = patched(f'{{kind: ClusterConfiguration, apiServer: {{extraArgs: {flags}}}}}')
    assert '/a is ignored' in warnings[0]
    assert '--audit-log-path is ignored' in warnings[1]
    assert 'audit' not in str(found.settings.values.component_flags)


def test_an_option_of_the_cluster_replaces_the_patched_flag_of_the_api_server(tmp_path):
    found, _ = patched('{kind: ClusterConfiguration, apiServer: {extraArgs: {authorization-mode: AlwaysAllow}}}')
    options = override(authorization_mode='RBAC,Node', authentication_config='/a', stores=1)
    api = ClusterPlan(Layout(tmp_path).changed(found.settings | options), ENV).components()[1]
    config = ApiConfig.load(api.flags, prog=api.name)
    assert (config.authorization_modes, config.authentication_config) == (('RBAC', 'Node'), Path('/a'))


@pytest.mark.parametrize('arguments', ['[{name: NAME, value: null}]', '{NAME: null}'])
def test_a_null_removes_a_flag_that_kind_makes(arguments):
    found, warnings = planned(f"""
runtimeConfig: {{batch/v1: "false"}}
kubeadmConfigPatches:
- "{{kind: ClusterConfiguration, apiServer: {{extraArgs: {arguments.replace('NAME', 'runtime-config')}}}}}"
- "{{kind: InitConfiguration, nodeRegistration: {{kubeletExtraArgs: {arguments.replace('NAME', 'node-labels')}}}}}"
nodes: [{{labels: {{tier: web}}}}]
""")
    assert found.apis == []
    assert 'tier' not in found.nodes[0].labels
    assert [warning.rpartition(' so ')[2] for warning in warnings] == ['drops tier', 'drops batch/v1']


def test_a_null_keeps_the_lists_that_kind_adds_up():
    found, _ = planned("""
kubeadmConfigPatches:
- "{kind: ClusterConfiguration, apiServer: {certSANs: [a.test], extraArgs: {runtime-config: api/all=true}}}"
- "{kind: ClusterConfiguration, apiServer: {certSANs: null, extraArgs: null}}"
""")
    assert (found.settings.values.tls_sans, found.apis) == (('a.test',), ['api/all=true'])


@pytest.mark.parametrize('content', ['{', '[]', '{"auths": 1}'])
def test_a_mounted_login_file_of_another_form_is_refused(tmp_path, content):
    file = tmp_path / 'logins'
    file.write_text(content)
    mount = {'hostPath': str(file), 'containerPath': '/var/lib/kubelet/config.json'}
    with pytest.raises(ClusterError, match="does not have the form of Docker's config"):
        planned(f'nodes: {json.dumps([{"extraMounts": [mount]}])}')
