"""Which of two values of a setting protects more."""

import pytest

from kubeling.cluster.settings import configfile, protection
from kubeling.cluster.settings.model import REMEMBERED, ClusterSettings
from kubeling.cluster.settings.overrides import override

NEUTRAL = {
    'apis', 'backup_command', 'backup_copy_dir', 'backup_dir', 'backup_keep', 'backup_passphrase_file',
    'backup_schedule', 'cluster_domain', 'component_flags', 'component_pods', 'control_plane', 'control_plane_dir',
    'devices', 'image_sources', 'is_kind', 'labels', 'managers', 'mounts', 'name', 'network', 'node_mounts',
    'node_names', 'nodes', 'pace', 'pod_network', 'pod_range', 'port_base', 'published', 'registry', 'registry_logins',
    'registry_mirrors', 'registry_port', 'service_range', 'shared_api_port', 'simulated_nodes', 'single_process',
    'storage', 'stores', 'tls_sans', 'upstream_apis', 'upstream_gates', 'upstream_version', 'without',
}  # fmt: skip
"""These protect nothing, cannot change in a cluster's life, or open something and are never restored."""


def test_each_setting_is_known_to_protect_or_not():
    assert REMEMBERED.keys() - NEUTRAL == protection.STRICTER.keys()


def test_the_protecting_settings_of_components_exist():
    for role, keys in protection.OF_COMPONENTS.items():
        assert {key.replace('-', '_') for key in keys} <= configfile.config_class(role).model_fields.keys()


@pytest.mark.parametrize(
    ('name', 'weak', 'strict', 'option'),
    [
        ('disable_agent', False, True, '--disable-agent'),
        ('user_logins', True, False, '--no-user-logins'),
        ('machine_programs', 'allow', 'refuse', '--machine-programs refuse'),
        ('sandbox', 'auto', 'namespaces', '--sandbox namespaces'),
        ('stand_in_files', 'machine', 'own', '--stand-in-files own'),
        ('stand_in_writes', 'machine', 'layer', '--stand-in-writes layer'),
        ('taints', (), ('a=b:NoExecute',), '--node-taint a=b:NoExecute'),
        ('insecure_registries', ('localhost:1',), (), "--insecure-registry ''"),
        ('authorization_mode', 'AlwaysAllow', '', "--authorization-mode ''"),
        ('authentication_config', '', '/a', '--authentication-config /a'),
        ('authorization_config', '', '/a', '--authorization-config /a'),
        ('admission_control_config_file', '', '/a', '--admission-control-config-file /a'),
    ],
)
def test_a_setting_is_tightened_and_never_weakened(name, weak, strict, option):
    weaker, stricter = (ClusterSettings(**{name: value}) for value in (weak, strict))
    assert protection.as_options(protection.tightening(weaker, stricter)) == [option]
    assert protection.tightening(stricter, weaker) == override()


def test_tightened_settings_do_not_contradict_each_other():
    first = ClusterSettings(taints=('a=1:NoExecute',), authorization_mode='Node,RBAC')
    second = ClusterSettings(taints=('a=2:NoExecute', 'a:NoSchedule'), authorization_config='/a')
    assert protection.tightening(first, second) == override(
        taints=('a=1:NoExecute', 'a:NoSchedule'), authorization_config='/a', authorization_mode=''
    )
