"""How the verbs read quantities, selectors and variables, and how they order and show objects."""

import json

from kctl.verbs.lib import threeway, values


def test_quantities_get_their_canonical_form():
    assert values.quantities('cpu=0.5,memory=1024Mi') == {'cpu': '500m', 'memory': '1Gi'}


def test_a_selector_gets_the_form_of_the_api():
    assert values.label_selector('a=b,c in (d)') == {
        'matchLabels': {'a': 'b'},
        'matchExpressions': [{'key': 'c', 'operator': 'In', 'values': ['d']}],
    }


def test_only_a_built_in_kind_takes_a_strategic_patch():
    for version, expected in (('v1', 'strategic'), ('example.com/v1', 'merge')):
        old = {'apiVersion': version, 'kind': 'ConfigMap', 'data': {'k': 'old'}}
        assert threeway.for_kind(old, old | {'data': {'k': 'new'}}, old) == (expected, {'data': {'k': 'new'}})


def test_objects_are_sorted_by_the_amount_in_a_field(space):
    for name, size in (('a', '1Gi'), ('b', '2Mi')):
        space('create', 'cm', name, f'--from-literal=size={size}')
    assert space('get', 'cm', '--sort-by=.data.size', '-o', 'name').out == 'configmap/b\nconfigmap/a\n'


def test_set_env_reads_variables_from_standard_input_without_the_comments(space):
    space('create', 'deployment', 'web', '--image=a')
    assert space('set', 'env', 'deployment/web', '-e', '-', stdin='\ufeffA=1# one\n# B=2\n').code == 0
    [container] = json.loads(space('get', 'deployment/web', '-o', 'json').out)['spec']['template']['spec']['containers']
    assert container['env'] == [{'name': 'A', 'value': '1'}]


def test_events_are_shown_with_their_reason_object_and_message(space):
    space('create', 'cm', 'a')
    namespace = space('get', 'cm', 'a', '-o', 'jsonpath={.metadata.namespace}').out
    event = {
        'apiVersion': 'v1',
        'kind': 'Event',
        'metadata': {'name': 'a.1'},
        'involvedObject': {'kind': 'ConfigMap', 'name': 'a', 'namespace': namespace},
        'type': 'Normal',
        'reason': 'Made',
        'message': 'done\n',
    }
    assert space('create', '-f', '-', stdin=json.dumps(event)).code == 0
    assert space('events', '--no-headers').out.split()[-4:] == ['Normal', 'Made', 'ConfigMap/a', 'done']
    assert space('events', '--watch', '-o', 'name', '--request-timeout=2s').out == 'event/a.1\n'


def test_a_warning_of_the_server_fails_the_command_only_on_request(space):
    assert space('get', 'endpoints').code == 0
    done = space('get', 'endpoints', '--warnings-as-errors')
    assert done.code == 1
    assert done.err.endswith('error: 1 warning received\n')


def test_an_undo_in_a_client_side_dry_run_shows_the_earlier_template(space):
    space('create', 'deployment', 'web', '--image=new')
    web = json.loads(space('get', 'deployment/web', '-o', 'json').out)
    owner = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web', 'uid': web['metadata']['uid']}
    web['spec']['template']['spec']['containers'][0]['image'] = 'earlier'
    revision = {
        'apiVersion': 'apps/v1',
        'kind': 'ReplicaSet',
        'metadata': {
            'name': 'web-1',
            'labels': {'app': 'web'},
            'annotations': {'deployment.kubernetes.io/revision': '1'},
            'ownerReferences': [owner | {'controller': True}],
        },
        'spec': {key: web['spec'][key] for key in ('selector', 'template')},
    }
    assert space('create', '-f', '-', stdin=json.dumps(revision)).code == 0
    done = space('rollout', 'undo', 'deployment/web', '--to-revision=1', '--dry-run=client')
    assert done.code == 0
    assert 'earlier' in done.out
    assert space('get', 'deployment/web', '-o', 'jsonpath={..containers[0].image}').out == 'new'
