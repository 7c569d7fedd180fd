"""`drain` and `replace --force` of a user who is allowed only some of their steps."""

import json


def allow(space, verbs, resource, *more):
    name = f'{verbs}-{resource}'.replace(',', '-')
    assert space('create', 'clusterrole', name, f'--verb={verbs}', f'--resource={resource}', *more).code == 0
    assert space('create', 'clusterrolebinding', name, f'--clusterrole={name}', '--user=midway').code == 0


def test_no_pod_is_removed_from_a_node_that_could_not_be_cordoned(space):
    space('create', '-f', '-', stdin='{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "open"}}')
    space('create', 'sa', 'default')
    space('run', 'p', '--image=a', '--overrides={"spec": {"nodeName": "open", "terminationGracePeriodSeconds": 0}}')
    allow(space, 'get', 'nodes')
    allow(space, 'get,list,delete', 'pods')
    refused = space('drain', 'open', '--force', '--disable-eviction', '--as=midway')
    assert refused.code == 1
    assert 'cannot patch resource "nodes"' in refused.err
    assert space('get', 'pods', '-o', 'name').out == 'pod/p\n'
    assert space('drain', 'open', '--force', '--disable-eviction').out.endswith('pod/p deleted\nnode/open drained\n')
    space('delete', 'node', 'open')


def test_a_refused_deletion_does_not_leave_the_other_objects_deleted(space):
    def manifests(value):
        objects = ({'metadata': {'name': name}, 'data': {'k': value}} for name in ('free', 'kept'))
        return json.dumps({'apiVersion': 'v1', 'kind': 'ConfigMapList', 'items': [*objects]})

    space('create', '-f', '-', stdin=manifests('old'))
    allow(space, 'get,create', 'configmaps')
    allow(space, 'delete', 'configmaps', '--resource-name=free')
    assert space('replace', '--force', '-f', '-', '--as=midway', stdin=manifests('new')).code == 1
    assert space('get', 'cm', 'free', 'kept', '-o', 'jsonpath={.items[*].data.k}').out == 'new old'
