"""Which objects and files the arguments of a verb choose, and which arguments exclude each other."""

import json

import pytest

from kcore import KUBERNETES, __version__, goyaml

SLASHED = 'selectors and the all flag cannot be used when passing resource/name arguments'
NAMED = 'name cannot be provided when a selector is specified'


@pytest.mark.parametrize(
    ('line', 'error'),
    [
        ('get cm a -l app=a', NAMED),
        ('get cm a --field-selector=metadata.name=a', NAMED),
        ('get cm/a -l app=a', SLASHED),
        ('delete cm a --all', NAMED),
        ('delete cm/a --all', SLASHED),
        ('taint nodes a --all k:NoSchedule --dry-run=client', NAMED),
    ],
)
def test_a_name_is_refused_beside_a_selector_or_all(kctl, line, error):
    done = kctl(*line.split())
    assert (done.code, done.err) == (1, f'error: {error}\n')


def test_a_type_alone_may_stand_beside_all_and_a_name_without_it(space):
    space('create', 'cm', 'a')
    space('create', 'cm', 'b')
    assert space('delete', 'cm', 'b', '-o', 'name').out == 'configmap/b\n'
    assert space('delete', 'cm', '--all', '-o', 'name').out == 'configmap/a\n'
    assert 'nodes "absent" not found' in space('taint', 'nodes', 'absent', 'k:NoSchedule').err


def test_describe_takes_a_name_for_a_prefix_only_if_it_is_the_only_one_and_is_missing(space):
    for name in ('web-1', 'web-2', 'other'):
        space('create', 'cm', name)
    done = space('describe', 'cm', 'web')
    assert (done.code, done.err) == (0, '')
    assert [line.split()[1] for line in done.out.splitlines() if line.startswith('Name:')] == ['web-1', 'web-2']
    for line in ('cm web x', 'cm/web cm/x', 'cm x'):
        done = space('describe', *line.split())
        assert (done.code, done.out) == (1, '')
        assert 'configmaps "x" not found' in done.err
    space('create', 'role', 'r', '--verb=list', '--resource=configmaps')
    space('create', 'rolebinding', 'r', '--role=r', '--user=lister')
    done = space('describe', 'cm', 'web', '--as=lister')
    assert (done.code, done.out) == (1, '')
    assert 'cannot get resource "configmaps"' in done.err


def test_wait_takes_only_a_missing_object_for_a_deleted_one(kctl):
    line = ('wait', 'cm/absent', '--for=delete', '--timeout=0')
    assert kctl(*line).code == 0
    refused = kctl(*line, '--as=nobody')
    assert refused.code == 1
    assert 'cannot get resource "configmaps"' in refused.err


def test_wait_for_a_creation_does_not_hide_a_refusal(kctl):
    line = ('wait', 'cm/absent', '--for=create', '--timeout=1ms')
    assert kctl(*line).err == 'error: timed out waiting for the condition\n'
    assert 'cannot get resource "configmaps"' in kctl(*line, '--as=nobody').err


def test_a_folder_gives_its_plain_files_and_an_env_file_its_variables(kctl, tmp_path):
    (tmp_path / 'env').write_text('a=b\n')
    (tmp_path / 'link').symlink_to('env')
    (tmp_path / 'below').mkdir()
    line = ('create', 'cm', 'a', '--dry-run=client', '-o', 'jsonpath={.data}')
    assert json.loads(kctl(*line, f'--from-file={tmp_path}').out) == {'env': 'a=b\n'}
    assert json.loads(kctl(*line, f'--from-env-file={tmp_path}/env').out) == {'a': 'b'}


def test_a_raw_replacement_comes_from_a_file_or_from_standard_input(space, tmp_path):
    def manifest(value):
        return json.dumps({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'a'}, 'data': {'k': value}})

    namespace = space('create', 'cm', 'a', '-o', 'jsonpath={.metadata.namespace}').out
    (tmp_path / 'a.json').write_text(manifest('file'))
    for source, value in ((str(tmp_path / 'a.json'), 'file'), ('-', 'input')):
        path = f'/api/v1/namespaces/{namespace}/configmaps/a'
        assert space('replace', '--raw', path, '-f', source, stdin=manifest('input')).code == 0
        assert space('get', 'cm/a', '-o', 'jsonpath={.data.k}').out == value


def test_a_custom_column_without_a_value_says_so(kctl):
    done = kctl('get', 'namespace/default', '-o', 'custom-columns=NAME:.metadata.name,NOTHING:.spec.absent')
    assert done.out.split() == ['NAME', 'NOTHING', 'default', '<none>']


@pytest.mark.parametrize(('form', 'parse'), [('json', json.loads), ('yaml', goyaml.load)])
def test_the_long_version_has_the_servers_unless_only_the_client_is_asked_for(kctl, monkeypatch, form, parse):
    monkeypatch.setattr('platform.platform', lambda: 'Linux')  # it would start a process
    both = parse(kctl('version', '-o', form).out.encode())
    assert both['clientVersion'].items() >= {('gitVersion', f'v{KUBERNETES}'), ('kubelingVersion', __version__)}
    assert both.pop('serverVersion') == json.loads(kctl('get', '--raw', '/version').out)
    assert parse(kctl('version', '--client', '-o', form).out.encode()) == both


def test_a_folder_without_manifests_is_refused(kctl, tmp_path):
    (tmp_path / 'notes.txt').touch()
    assert kctl('apply', '-f', str(tmp_path)).err.startswith(f'error: error reading [{tmp_path}]: recognized file ext')


def test_a_revision_is_shown_with_the_cause_of_its_change(space):
    owner = json.loads(space('create', 'deployment', 'web', '--image=a', '-o', 'json').out)
    reference = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web', 'uid': owner['metadata']['uid']}
    metadata = {
        'name': 'web-1',
        'labels': {'app': 'web'},
        'annotations': {'deployment.kubernetes.io/revision': '1', 'kubernetes.io/change-cause': 'the first'},
        'ownerReferences': [reference | {'controller': True}],
    }
    spec = {field: owner['spec'][field] for field in ('selector', 'template')}
    revision = {'apiVersion': 'apps/v1', 'kind': 'ReplicaSet', 'metadata': metadata, 'spec': spec}
    assert space('create', '-f', '-', stdin=json.dumps(revision)).code == 0
    assert 'kubernetes.io/change-cause: the first' in space('rollout', 'history', 'deploy/web', '--revision=1').out
    assert 'unable to find the specified revision' in space('rollout', 'history', 'deploy/web', '--revision=2').err


def test_a_value_is_printed_as_it_is_stored_also_into_a_pipe(kctl):
    line = ('create', 'cm', 'a', '--from-literal=k=\x1b[31mrosé', '--dry-run=client')
    assert kctl(*line, '-o', 'jsonpath={.data.k}').out == '\x1b[31mrosé'
