"""Webhooks and policies from the directories that `--admission-control-config-file` names."""

from pathlib import Path
from typing import Any

import orjson
import pytest
import yaml

from kapi import kinds
from kapi.admission.configuration import load_settings
from kapi.loops import manifests
from kapi.registry.catalog import Catalog
from kapi.server.schemas import Schemas
from kcore.bad_setting import BadSetting
from kcore.features.choice import BROKEN_PATH
from kcore.features.gates import gates_of
from kcore.meta.objects import Obj
from tests.support.damage import unreadable
from tests.support.kapi.admission.webhooks import CORE, GROUP, RULE, Hook, binding, configuration, hook  # noqa: F401

NAME = 'guard.static.k8s.io'
VALIDATING = 'ValidatingAdmissionPolicy'
BINDINGS = {**RULE, 'apiGroups': ['admissionregistration.k8s.io'], 'resources': ['validatingadmissionpolicybindings']}


def manifest(kind: str, name: str = NAME, **rest: Any) -> Obj:
    return {'apiVersion': GROUP.removeprefix('/apis/'), 'kind': kind, **rest, 'metadata': {'name': name}}


def policy(expression: str = 'false', name: str = NAME, **more: Any) -> Obj:
    spec = {'matchConstraints': {'resourceRules': [BINDINGS]}, 'validations': [{'expression': expression}], **more}
    return manifest(VALIDATING, name, spec=spec)


BOUND = manifest(f'{VALIDATING}Binding', spec={'policyName': NAME, 'validationActions': ['Deny']})


def configured(root: Path, **documents: list[Obj]) -> Path:
    for plugin, objects in documents.items():
        (root / plugin).mkdir(exist_ok=True)
        (root / plugin / 'a.yaml').write_text(yaml.safe_dump_all(objects))
    plugins = [{'name': name, 'configuration': {'staticManifestsDir': str(root / name)}} for name in documents]
    file = root / 'admission.yaml'
    file.write_bytes(
        orjson.dumps({'apiVersion': 'apiserver.config.k8s.io/v1', 'kind': 'AdmissionConfiguration', 'plugins': plugins})
    )
    return file


async def test_a_files_policy_with_a_call_that_kubernetes_lacks_is_named(serve: Any, tmp_path: Path) -> None:
    file = configured(tmp_path, ValidatingAdmissionPolicy=[policy('object.spec.validationActions.contains("Deny")')])
    async with serve(admission_control_config_file=file) as world:
        [found] = (await (await world.user('admin', 'system:masters')).get(BROKEN_PATH)).json['findings']
    assert found['subject'] == f'{VALIDATING} {NAME}'
    assert found['message'].startswith('spec.validations[0].expression: Kubernetes fails on this use of contains()')


async def test_files_guard_the_policies_of_the_api_and_are_reloaded_while_they_are_valid(
    serve: Any,
    hook: Hook,  # noqa: F811
    authority: Any,
    tmp_path: Path,
) -> None:
    label = {'expression': 'Object{metadata: Object.metadata{labels: {"a": "b"}}}'}
    rules = {'resourceRules': [{**RULE, 'operations': ['CREATE']}]}
    spec = {'matchConstraints': rules, 'mutations': [{'patchType': 'ApplyConfiguration', 'applyConfiguration': label}]}
    spec['reinvocationPolicy'] = 'Never'
    mutating = [
        manifest('MutatingAdmissionPolicy', spec=spec),
        manifest('MutatingAdmissionPolicyBinding', spec={'policyName': NAME}),
    ]
    file = configured(
        tmp_path,
        ValidatingAdmissionPolicy=[policy(), BOUND],
        MutatingAdmissionPolicy=[{'apiVersion': 'v1', 'kind': 'List', 'items': mutating}],
        ValidatingAdmissionWebhook=[manifest('ValidatingWebhookConfiguration', **configuration(authority, hook.port))],
    )
    async with serve(admission_control_config_file=file) as world:
        api = await world.user('admin', 'system:masters')
        await api.post(f'{CORE}/configmaps', {'metadata': {'name': 'c'}})
        assert hook.seen[-1]['object']['metadata']['labels'] == {'a': 'b'}
        assert (await api.get(f'{GROUP}/validatingadmissionpolicies')).json['items'] == []
        for expression, status in (('false', 422), ('not CEL', 422), ('true', 201)):
            configured(tmp_path, ValidatingAdmissionPolicy=[policy(expression), BOUND])
            world.server.manifests.reload()
            assert (await api.post(f'{GROUP}/validatingadmissionpolicybindings', binding('Deny'))).status == status


async def test_a_policy_stays_while_its_file_cannot_be_looked_at(serve, tmp_path):
    file = configured(tmp_path, ValidatingAdmissionPolicy=[policy(), BOUND])
    async with serve(admission_control_config_file=file) as world:
        api = await world.user('admin', 'system:masters')
        with unreadable(tmp_path / VALIDATING / 'a.yaml'):
            world.server.manifests.reload()
        assert (await api.post(f'{GROUP}/validatingadmissionpolicybindings', binding('Deny'))).status == 422


SERVICE = {
    'name': 'a.example.com',
    'clientConfig': {'service': {'namespace': 'a', 'name': 'b'}},
    'sideEffects': 'None',
    'admissionReviewVersions': ['v1'],
}


@pytest.mark.parametrize(('release', 'documents', 'why'), [
    ('1.36', {VALIDATING: []}, 'needs the feature gate'),
    ('', {'EventRateLimit': []}, 'can be configured'),
    ('', {VALIDATING: [policy(name='plain')]}, 'must end with'),
    ('', {VALIDATING: [policy(), policy()]}, 'is used twice'),
    ('', {VALIDATING: [policy(paramKind={'apiVersion': 'v1', 'kind': 'ConfigMap'})]}, 'cannot have parameters'),
    ('', {VALIDATING: [policy(typo=1)]}, 'unknown field "spec.typo"'),
    ('', {VALIDATING: [policy('1 +')]}, r'a\.yaml:1:1: .*validations\[0\]\.expression'),
    ('', {VALIDATING: [BOUND]}, 'which is not in'),
    ('', {VALIDATING: [manifest('ConfigMap')]}, 'may hold only'),
    ('', {VALIDATING: ['text']}, 'must be an object'),
    ('', {'MutatingAdmissionWebhook': [manifest('MutatingWebhookConfiguration', webhooks=[SERVICE])]}, 'need a url'),
])  # fmt: skip
def test_a_bad_manifest_stops_the_start(tmp_path: Path, env: Any, release: str, documents: Any, why: str) -> None:
    file = configured(tmp_path, **documents)
    gates = gates_of(release)
    with pytest.raises(BadSetting, match=why):
        manifests.load(load_settings(file, env.disk), env, Catalog(kinds.GOVERNING, gates), Schemas(gates))


def test_only_files_with_the_suffix_of_a_manifest_are_read(tmp_path: Path, env: Any) -> None:
    file = configured(tmp_path, ValidatingAdmissionPolicy=[])
    directory = tmp_path / VALIDATING
    for name in ('b.yml', 'c.JSON', 'd.yaml.bak', 'e.txt'):
        (directory / name).write_bytes(orjson.dumps(policy(name=f'{name[0]}.static.k8s.io')))
    (directory / 'folder.yaml').mkdir()
    gates = gates_of('')
    loaded = manifests.load(load_settings(file, env.disk), env, Catalog(kinds.GOVERNING, gates), Schemas(gates))
    assert list(loaded.objects[VALIDATING]) == ['b.static.k8s.io', 'c.static.k8s.io']
