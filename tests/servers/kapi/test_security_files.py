"""Every file that configures the API server's security is as strict as upstream, and no slip goes unreported."""

import re
from typing import NamedTuple

import pytest
from structlog.testing import capture_logs

from kapi.admission.configuration import load_settings
from kapi.config import ApiConfig
from kapi.server.service import ApiServer
from kapi.storage.encryption import with_encryption
from kapi.storage.urls import open_storage
from kcore.bad_setting import BadSetting

ADMISSION = 'apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins:\n'
POD_SECURITY = """\
apiVersion: pod-security.admission.config.k8s.io/v1
kind: PodSecurityConfiguration
defaults:
  enforce: restricted
"""
INLINE = f"""{ADMISSION}\
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults:
      enforce: restricted
"""
DIRECTORY = ADMISSION + '- name: ValidatingAdmissionPolicy\n  configuration:\n    staticManifestsDir: HERE/policies\n'
MANIFEST = """\
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: a.static.k8s.io}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}
  validations: [{expression: 'false'}]
  failurePolicy: Fail
"""
AUTHENTICATION = """\
apiVersion: apiserver.config.k8s.io/v1beta1
kind: AuthenticationConfiguration
anonymous:
  enabled: false
"""
AUTHORIZATION = """\
apiVersion: apiserver.config.k8s.io/v1
kind: AuthorizationConfiguration
authorizers:
- name: rbac
  type: RBAC
"""
AUDIT = 'apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n- verbs: [get]\n  level: Metadata\n'
KUBECONFIG = """\
apiVersion: v1
kind: Config
preferences: {colors: true}
extensions: [{name: e, extension: {any: thing}}]
current-context: c
contexts: [{name: c, context: {cluster: c, user: u, namespace: n1, extensions: []}}]
users: [{name: u, user: {as: a, as-uid: b, as-groups: [c], as-user-extra: {d: [e]}, extensions: []}}]
clusters:
- name: c
  cluster:
    disable-compression: true
    proxy-url: ''
    server: https://127.0.0.1:1
"""


class Reader(NamedTuple):
    setting: str
    text: str
    """A valid file. In a YAML file, the last line is a field with a scalar."""
    name: str = 'file'
    outer: str = ''
    """The file that the setting names, if that only refers to this one."""


YAML_READERS = {
    'admission': Reader('admission_control_config_file', ADMISSION + '- name: PodSecurity\n'),
    'pod security inline': Reader('admission_control_config_file', INLINE),
    'pod security by path': Reader(
        'admission_control_config_file', POD_SECURITY, outer=ADMISSION + '- {name: PodSecurity, path: file}\n'
    ),
    'directory of policies': Reader('admission_control_config_file', DIRECTORY),
    'policy': Reader('admission_control_config_file', MANIFEST, 'policies/a.yaml', DIRECTORY),
    'authentication': Reader('authentication_config', AUTHENTICATION),
    'authorization': Reader('authorization_config', AUTHORIZATION),
    'audit': Reader('audit_policy_file', AUDIT),
    'token webhook': Reader('authentication_token_webhook_config_file', KUBECONFIG),
    'authorization webhook': Reader('authorization_webhook_config_file', KUBECONFIG),
}
WARNED = {
    'authentication': ('second document',),
    'authorization': ('second document',),
    'token webhook': ('unknown field', 'is repeated', 'second document'),
    'authorization webhook': ('unknown field', 'is repeated', 'second document'),
}
"""The slips that do not stop the start, because kube-apiserver starts with them."""
TOKENS = Reader('token_auth_file', 'one,ann,1,"a,b"\n')
KEYS = Reader('encryption_key_file', f'one {"A" * 43}=\n')
READERS = YAML_READERS | {'tokens': TOKENS, 'keys': KEYS}


@pytest.fixture
def start(tmp_path, authority, env):
    """Builds a server from a reader's file with this text."""

    async def build(reader, text):
        (tmp_path / 'policies').mkdir()
        for name, content in ((reader.name, text), ('outer', reader.outer)):
            (tmp_path / name).write_text(content.replace('HERE', str(tmp_path)))
        settings = {reader.setting: tmp_path / ('outer' if reader.outer else reader.name)}
        certificate = authority.directory / 'ca.crt'
        if reader.setting == 'audit_policy_file':
            settings['audit_log_path'] = '-'
        config = ApiConfig(tls_cert=certificate, tls_key=certificate, client_ca=certificate, **settings)
        storage = with_encryption(open_storage('memory://', env), config.encryption_key_file, env)
        await ApiServer(config, env, storage).close()

    return build


def test_each_setting_that_names_a_file_of_rules_has_a_row():
    others = ('service_account', 'proxy_client', 'requestheader_client_ca', 'oidc_ca', 'release')  # PEM, and our state
    files = {name for name in ApiConfig.model_fields if name.endswith(('_file', '_config'))} - {'runtime_config'}
    assert {name for name in files if not name.startswith(others)} == {reader.setting for reader in READERS.values()}


@pytest.mark.parametrize('name', READERS)
async def test_a_valid_file_is_accepted(start, name):
    assert await ignored_parts(start(READERS[name], READERS[name].text)) == []


SLIPS = ('unknown field', 'is repeated', 'wrong type', 'second document')


def lines_with(slip, reader):
    """The lines of a reader's file, of which the last has a slip."""
    *lines, last = reader.text.splitlines()
    indent, key = re.match(r'([- ]*)(\w+)', last).groups()
    indent = indent.replace('-', ' ')
    return (
        lines
        + {
            'unknown field': [last, f'{indent}colour: ""'],
            'is repeated': [last, f'{indent}{key}: again'],
            'wrong type': [f'{last.partition(":")[0]}: [1]'],
            'second document': [last, '--- {a: b}'],
        }[slip]
    )


async def ignored_parts(starting):
    with capture_logs() as logs:
        await starting
    return [f'{line["file"]} {line["why"]}' for line in logs if line['log_level'] == 'warning' and 'why' in line]


@pytest.mark.parametrize(('name', 'slip'), [(name, slip) for name, slips in WARNED.items() for slip in slips])
async def test_a_slip_that_upstream_skips_gets_a_warning(start, tmp_path, name, slip):
    lines = lines_with(slip, READERS[name])
    [warning] = await ignored_parts(start(READERS[name], '\n'.join(lines).replace('again', 'https://127.0.0.1:2')))
    if slip == 'second document':
        assert warning.endswith(f'{tmp_path / "file"} only the first document is read')
    else:
        assert re.search(f'{tmp_path / "file"}:{len(lines)}:.*{slip}', warning), warning


@pytest.mark.parametrize(
    ('name', 'text', 'message'),
    [
        ('admission', INLINE + '- name: PodSecurity', 'plugins[1]: PodSecurity is configured twice'),
        ('token webhook', KUBECONFIG + '--- [', 'only the first document is read'),
        ('tokens', TOKENS.text + 'one,bob,2', 'line 2: the token is repeated'),
        ('tokens', TOKENS.text + 'two,bob,2,a,b', 'line 2: several groups must be in one pair of quotes'),
    ],
    ids=['plugin', 'broken second document', 'token', 'groups'],
)
async def test_a_part_that_has_no_effect_upstream_gets_a_warning(start, name, text, message):
    [warning] = await ignored_parts(start(READERS[name], text))
    assert message in warning


def test_the_first_entry_of_a_plugin_counts(tmp_path, env):
    (tmp_path / 'file').write_text(INLINE + '- name: PodSecurity')
    assert load_settings(tmp_path / 'file', env.disk).pod_security.defaults == {'enforce': 'restricted'}


@pytest.mark.parametrize(
    ('name', 'slip'), [(name, slip) for name in YAML_READERS for slip in SLIPS if slip not in WARNED.get(name, ())]
)
async def test_a_slip_stops_the_start_and_is_named_with_its_file_and_line(start, tmp_path, name, slip):
    reader = YAML_READERS[name]
    lines = lines_with(slip, reader)
    with pytest.raises(BadSetting) as refusal:
        await start(reader, '\n'.join(lines))
    assert f'{tmp_path / reader.name}:{len(lines)}:' in str(refusal.value)
    assert slip in str(refusal.value) or slip == 'wrong type' or (name, slip) == ('policy', 'second document')


@pytest.mark.parametrize(
    ('name', 'text', 'message'),
    [
        ('admission', INLINE.replace('\n    ', '\n  '), ':6:3: plugins[0].apiVersion: unknown field'),
        ('admission', INLINE.replace('configuration:', 'config:'), ':5:3: plugins[0].config: unknown field'),
        ('admission', INLINE.replace('name: PodSecurity', 'name: PodSecurty'), ':4:3: plugins[0].name: only Pod'),
        ('admission', '{"kind": "AdmissionConfiguration",\n"plugin": []}', ':2:1: plugin: unknown field'),
        ('audit', AUDIT.replace('Metadata', 'Meta'), ':5:3: rules[0].level'),
        ('authorization', AUTHORIZATION.replace('RBAC', 'ABAC'), ':5:3: authorizers[0].type'),
        ('token webhook', KUBECONFIG + '- name: c', ':14:3: clusters[1].name: is repeated'),
        ('keys', KEYS.text * 2, ': line 2:'),
    ],
    ids=lambda value: value if value.startswith(':') else '',
)
async def test_a_part_that_would_have_no_effect_stops_the_start(start, tmp_path, name, text, message):
    with pytest.raises(BadSetting) as refusal:
        await start(READERS[name], text)
    assert f'{tmp_path / "file"}{message}' in str(refusal.value)
