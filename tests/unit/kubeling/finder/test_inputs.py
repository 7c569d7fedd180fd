"""The finder reads manifests as projects have them, and scenarios in three formats."""

import json
import re
from pathlib import Path

import pytest

from kcore.meta.objects import Obj, name_of
from kubeling.finder import Options
from kubeling.finder.inputs import derived
from kubeling.finder.inputs.manifests import Project, read_project
from kubeling.finder.inputs.scenario import read_scenario
from kubeling.finder.model import Action, Assertion
from kubeling.testing import UsageError
from tests.support.finder import CRD, SITE, deployment, write_tree

TARGET = 'site.v1.example.com/web'


def project(folder: Path, tree: dict[str, object], wanted: str = '') -> Project:
    return read_project(Options(command=['true'], manifests=[write_tree(folder, tree)], deployment=wanted))


def test_a_plain_folder_may_have_a_bundle_beside_its_parts_and_files_of_other_purposes(tmp_path: Path) -> None:
    bundle = f'{json.dumps(CRD)}\n---\n{json.dumps(deployment("sites"))}'
    found = project(tmp_path, {'bundle.yaml': bundle, 'crd.yaml': CRD, 'cr.yaml': SITE, 'values.yaml': 'a: 1'})
    assert [obj['kind'] for obj in found.installation.objects] == ['CustomResourceDefinition', 'Deployment']
    assert found.samples == (SITE,)
    assert found.remarks == (f'Left out {tmp_path}/values.yaml: an object without apiVersion.',)


@pytest.mark.parametrize(
    ('tree', 'message'),
    [
        ({'a.yaml': deployment('a'), 'b.yaml': deployment('b')}, '--deployment: a, b'),
        ({'Chart.yaml': 'name: a'}, 'helm template'),
        ({'a.yaml': 'a: ['}, 'a.yaml'),
        ({f'{name}/kustomization.yaml': 'resources: [../base]' for name in 'ab'}, 'several overlays'),
    ],
)
def test_manifests_that_leave_a_doubt_are_refused(
    tmp_path: Path, tree: dict[str, object], message: str, monkeypatch
) -> None:
    monkeypatch.setenv('PATH', '')
    with pytest.raises(UsageError, match=message):
        project(tmp_path, tree)


@pytest.mark.parametrize(('wanted', 'chosen'), [('', 'site-operator'), ('cache', 'cache')])
def test_the_operators_deployment_is_told_by_its_name(tmp_path: Path, wanted: str, chosen: str) -> None:
    found = project(tmp_path, {'a.yaml': deployment('cache'), 'b.yaml': deployment('site-operator')}, wanted)
    assert name_of(found.installation.workload or {}) == chosen


def test_a_controller_without_a_crd_gets_its_samples_by_the_names_of_their_files(tmp_path: Path) -> None:
    secret = {'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': 'a'}}
    found = project(tmp_path, {'sample-controller.yaml': deployment('copier'), 'example-secret.yaml': secret})
    assert found.samples == (secret,)
    assert found.installation.workload == deployment('copier')


def test_a_certificate_that_an_installer_would_provide_is_issued_and_trusted(tmp_path: Path) -> None:
    manager = deployment('manager')
    manager['spec']['template']['spec']['volumes'] = [
        {'name': name, 'secret': {'secretName': name}} for name in ('webhook-server-cert', 'cloud-login')
    ]
    service = {'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': 'hooks'}}
    hooks = {
        'apiVersion': 'admissionregistration.k8s.io/v1',
        'kind': 'ValidatingWebhookConfiguration',
        'metadata': {'name': 'hooks'},
        'webhooks': [{'name': 'a'}],
    }
    found = project(tmp_path, {'a.yaml': manager, 'b.yaml': service, 'c.yaml': hooks})
    _, _, trusting, certificate = found.installation.objects
    assert certificate['spec'] == {'secretName': 'webhook-server-cert', 'dnsNames': ['hooks.default.svc']}
    assert trusting['metadata']['annotations'] == {'cert-manager.io/inject-ca-from': 'default/webhook-server-cert'}


@pytest.mark.parametrize(('image', 'used'), [('ko://a.example/cmd', 'operator'), ('a.example/b:V1', 'a.example/b:V1')])
def test_a_placeholder_for_the_operators_image_is_replaced(tmp_path: Path, image: str, used: str) -> None:
    found = project(tmp_path, {'a.yaml': deployment(image) | {'metadata': {'name': 'manager'}}})
    assert found.installation.objects[0]['spec']['template']['spec']['containers'][0]['image'] == used


def test_a_sample_that_is_in_use_is_deleted_after_its_user_and_created_before_it() -> None:
    route = SITE | {'kind': 'Route', 'metadata': {'name': 'shop'}, 'spec': {'to': [{'site': 'web'}]}}
    steps = derived.deletion(SITE, [SITE, route]), derived.recreation(SITE, [SITE, route])
    user = 'route.v1.example.com/shop'
    assert [action.target for step in steps for action in step.actions] == [user, TARGET, TARGET, user]


def test_a_size_that_is_in_use_is_the_first_number_to_change() -> None:
    sample = SITE | {'spec': {'port': 80, 'proxy': {'enabled': False, 'size': 2}, 'sets': [{'size': 3}]}}
    change, back = derived.changes(sample, int)[0]
    assert change.actions[0].body == [{'op': 'add', 'path': '/spec/sets/0/size', 'value': 4}]
    assert back.title == 'set spec.sets.0.size of site/web back to 3'
    assert [step.title for step, _ in derived.changes(sample, bool)] == ['set spec.proxy.enabled of site/web to true']


def test_a_scenario_file_has_steps_with_assertions_and_scripts(tmp_path: Path) -> None:
    text = """
    pods: [{image: db, ready: false}]
    steps:
    - {apply: site.yaml, expect: {site/web: Ready}}
    - {patch: site/web, with: {spec: {replicas: 3}}}
    - {wait: 1h}
    - {delete: site/web, name: the end}
    """
    scenario = read_scenario(write_tree(tmp_path, {'site.yaml': SITE, 's.yaml': text}) / 's.yaml')
    assert [s.title for s in scenario.steps] == ['1: apply site/web', '2: patch site/web', '3: wait 3600s', 'the end']
    assert scenario.steps[0].assertions == (Assertion('site/web', 'Ready'),)
    assert scenario.pods == {'db': {'ready': 'False'}}


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('', 'a mapping with `steps`'),
        ('steps: [{aply: a}]', 'steps[0].aply: unknown field'),
        ('steps: [a]', 'steps[0]: must be a mapping'),
        ('steps: [{delete: a/b, wait: 1}]', 'step 1 needs exactly one'),
        ('steps: [{wait: 1, expect: {a/b: Ready, a/b: Synced}}]', 's.yaml:1:40: key "a/b" is repeated'),
        ('steps: [{wait: 1}]\npods: [{delete: a/b}]', '`pods` contains `delete`'),
        ('steps: [{patch: a/b, with: {spec: {}, expect: {a/b: Ready}}}]', 'step 1: `with` contains `expect`'),
        ('pods: [{ready: false}, {run-for: 1}]', 'two entries for one image'),
        ('steps: [{patch: a/b}]', 'belong together'),
        ('steps: [{apply: absent.yaml}]', 'does not exist'),
        ('{apiVersion: chainsaw.kyverno.io/v1alpha1}', "the field 'spec' is missing"),
    ],
)
def test_a_wrong_scenario_is_refused_with_its_place(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(UsageError, match=re.escape(message)):
        read_scenario(write_tree(tmp_path, {'s.yaml': text}) / 's.yaml')


def test_a_kuttl_test_gives_its_steps_by_number_with_deletions_first(tmp_path: Path) -> None:
    pods = {'apiVersion': 'v1', 'kind': 'Pod', 'labels': {'a': 'b'}}
    step = {'apiVersion': 'kuttl.dev/v1beta1', 'kind': 'TestStep', 'delete': [pods], 'commands': [{'command': 'x'}]}
    tree = {'2-install.yaml': SITE, '2-assert.yaml': CRD, '10-a/x.yaml': SITE, '10-b.yaml': step, 'notes.yaml': CRD}
    scenario = read_scenario(write_tree(tmp_path, tree))
    merge = Action('merge', TARGET, body=SITE)
    assert [s.actions for s in scenario.steps] == [(merge,), (Action('delete', 'pod', selector='a=b'), merge)]
    assert scenario.remarks == (f'Left out the commands of {tmp_path}/10-b.yaml.',)


def chainsaw(*operations: Obj) -> dict[str, object]:
    test = {'apiVersion': 'chainsaw.kyverno.io/v1alpha1', 'kind': 'Test', 'spec': {'steps': [{'try': operations}]}}
    return {'chainsaw-test.yaml': test, 'site.yaml': SITE}


def test_a_chainsaw_step_is_split_where_it_waits(tmp_path: Path) -> None:
    reference = {'apiVersion': 'example.com/v1', 'kind': 'Site', 'name': 'web', 'namespace': '($namespace)'}
    tree = chainsaw({'apply': {'file': 'site.yaml'}}, {'assert': {'file': 'x'}}, {'delete': {'ref': reference}})
    steps = read_scenario(write_tree(tmp_path, tree)).steps
    assert [step.actions for step in steps] == [
        (Action('merge', TARGET, body=SITE),),
        (Action('delete', TARGET, 'default'),),
    ]


def test_chainsaw_bindings_get_their_values(tmp_path: Path) -> None:
    declared = [{'name': 'n', 'value': 2}, {'name': 'host', 'value': "(join('.', ['a, $b', $namespace]))"}]
    spec = {'replicas': '($n)', 'urls': ["(concat('http://', $host))"], 'pattern': '(.*)'}
    tree = chainsaw({'apply': {'resource': SITE | {'spec': spec}, 'bindings': declared}})
    [step] = read_scenario(write_tree(tmp_path, tree), 'shop').steps
    assert step.actions[0].body['spec'] == {'replicas': 2, 'urls': ['http://a, $b.shop'], 'pattern': '(.*)'}


@pytest.mark.parametrize('expression', ['($image)', '(to_upper($a))', "(env('IMAGE'))", '($namespace)'])
def test_an_unknown_value_of_chainsaw_is_not_applied_as_text(tmp_path: Path, expression: str) -> None:
    script = {'content': 'echo', 'outputs': [{'name': 'namespace', 'value': '($stdout)'}]}
    apply = {'resource': SITE | {'spec': {'image': expression}}, 'bindings': [{'name': 'a', 'value': 'a'}]}
    with pytest.raises(UsageError, match=re.escape(f'{expression} is not evaluated')):
        read_scenario(write_tree(tmp_path, chainsaw({'script': script}, {'apply': apply})))


def test_a_kuttl_template_gets_the_namespace_and_is_refused_for_a_variable(tmp_path: Path) -> None:
    text = 'apiVersion: v1\nkind: Pod\nmetadata:\n  name: {{ .Namespace }}-a'
    [step] = read_scenario(write_tree(tmp_path, {'0-a.gotmpl.yaml': text, '0-Assert.gotmpl.yaml': CRD}), 'shop').steps
    assert [name_of(action.body) for action in step.actions] == ['shop-a']
    with pytest.raises(UsageError, match=r'1-b.gotmpl.yaml: .*size.*no .Vars'):
        read_scenario(write_tree(tmp_path, {'1-b.gotmpl.yaml': text + '{{ .Vars.size }}'}))


@pytest.mark.parametrize('path', ['$SAMPLES/a$$.yaml', '${SAMPLES}$UNSET/a$$.yaml'])
def test_the_paths_of_a_kuttl_step_have_variables(tmp_path: Path, monkeypatch, path: str) -> None:
    monkeypatch.setenv('SAMPLES', str(write_tree(tmp_path / 'samples', {'a$.yaml': SITE})))
    step = {'apiVersion': 'kuttl.dev/v1beta1', 'kind': 'TestStep', 'apply': [path]}
    [read] = read_scenario(write_tree(tmp_path / 'test', {'0-a.yaml': step})).steps
    assert read.actions == (Action('merge', TARGET, body=SITE),)


def test_only_the_webhooks_and_apis_of_another_deployment_are_left_out(tmp_path: Path) -> None:
    def obj(kind: str, name: str, **fields: object) -> Obj:
        return {'apiVersion': 'v1', 'kind': kind, 'metadata': {'name': name}, **fields}

    names = 'operator', 'other'
    webhooks = [{'clientConfig': {'service': {'name': name}}} for name in names]
    objects = [obj('ValidatingWebhookConfiguration', 'checks', webhooks=webhooks), *map(deployment, names)]
    objects += [obj('Service', name, spec={'selector': {'app': name}}) for name in names]
    objects += [obj('APIService', name, spec={'service': {'name': name}}) for name in names]
    found = project(tmp_path, {f'{number}.yaml': one for number, one in enumerate(objects)})
    assert list(found.installation.objects) == [objects[0] | {'webhooks': webhooks[:1]}, *objects[1:-1]]
    assert ' '.join(found.remarks).count('deployment/other runs no program') == 2


def test_an_object_that_another_file_replaces_is_named(tmp_path: Path) -> None:
    tree = {'a.yaml': SITE | {'spec': {}}, 'b.yaml': SITE, 'crd.yaml': CRD, 'operator.yaml': deployment('sites')}
    assert project(tmp_path, tree).remarks == (f'{tmp_path}/b.yaml replaces site/web of {tmp_path}/a.yaml.',)


@pytest.mark.parametrize(
    ('named', 'order'),
    [(('b', 'c', ''), 'cba'), (('', 'c', ''), 'acb'), (('b', 'a', 'c'), 'abc'), (('b', 'c', 'a'), 'cba')],
)
def test_a_sample_follows_those_that_it_names_unless_they_name_it_too(named: tuple[str, ...], order: str) -> None:
    samples = [
        SITE | {'metadata': {'name': own}, 'spec': {'of': other}} for own, other in zip('abc', named, strict=True)
    ]
    assert ''.join(map(name_of, derived.in_order(samples))) == order


def test_a_single_file_may_hold_the_manifests(tmp_path: Path) -> None:
    write_tree(tmp_path, {'crd.yaml': CRD, 'other.yaml': deployment('sites')})
    found = read_project(Options(command=['true'], manifests=[tmp_path / 'crd.yaml']))
    assert [obj['kind'] for obj in found.installation.objects] == ['CustomResourceDefinition']


def test_only_files_with_the_suffix_of_a_manifest_are_read(tmp_path: Path) -> None:
    found = project(tmp_path, {'README.md': 'a: [', 'crds.yaml/site.yaml': CRD, 'operator.yaml': deployment('sites')})
    assert [obj['kind'] for obj in found.installation.objects] == ['CustomResourceDefinition', 'Deployment']
    assert found.remarks == ()
