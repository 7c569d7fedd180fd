"""What the verbs say and do when the server refuses one of their requests, or lacks its route."""

import json
import re
from types import SimpleNamespace

import pytest

from kctl.verbs import cluster


def configmap(value):
    return json.dumps({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'a'}, 'data': {'k': value}})


def stored(space):
    return space('get', 'cm', 'a', '-o', 'jsonpath={.data.k}').out


def allow(space, user, verbs, resources):
    assert space('create', 'role', user, f'--verb={verbs}', f'--resource={resources}').code == 0
    assert space('create', 'rolebinding', user, f'--role={user}', f'--user={user}').code == 0


@pytest.fixture
def elsewhere(server, tmp_path):
    """The flag for a kubeconfig with a path of the server below which it has no routes."""
    path = tmp_path / 'kubeconfig'
    path.write_text(re.sub(r'https://127\.0\.0\.1:\d+', r'\g<0>/elsewhere', server.read_text()))
    return f'--kubeconfig={path}'


@pytest.mark.parametrize(
    ('line', 'error'),
    [
        ('caught-up', 'this server cannot tell: it is not Kubeling'),
        ('dashboard --no-browser --port=0', 'serves no dashboard at /ui/'),
        ('logs --search=a', 'this server cannot search logs'),
        ('top nodes', 'Metrics API not available'),
    ],
)
def test_a_server_without_the_route_of_a_verb_is_explained(kctl, elsewhere, line, error):
    done = kctl(*line.split(), elsewhere)
    assert (done.code, done.out) == (1, '')
    assert error in done.err


@pytest.mark.parametrize(
    ('line', 'error'),
    [
        ('federation status', 'cannot list resource'),
        ('diff -f -', 'cannot get resource "configmaps"'),
    ],
)
def test_a_refused_read_is_not_taken_for_a_missing_object(kctl, line, error):
    done = kctl(*line.split(), '--as=nobody', stdin=configmap('new'))
    assert (bool(done.code), done.out) == (True, '')
    assert error in done.err


def test_a_missing_namespace_is_named_instead_of_the_object(kctl):
    done = kctl('get', 'cm', 'a', '-n', 'never-made')
    assert done.code == 1
    assert 'namespaces "never-made" not found' in done.err


@pytest.mark.parametrize('verb', ['apply', 'diff'])
def test_a_refused_patch_is_reported_and_changes_nothing(space, verb):
    space('apply', '-f', '-', stdin=configmap('old'))
    allow(space, 'reader', 'get', 'configmaps')
    done = space(verb, '-f', '-', '--as=reader', stdin=configmap('new'))
    assert (bool(done.code), done.out) == (True, '')
    assert 'cannot patch resource "configmaps"' in done.err
    assert stored(space) == 'old'


def test_apply_says_that_it_was_creating_the_refused_object(space):
    allow(space, 'reader', 'get', 'configmaps')
    done = space('apply', '-f', '-', '--as=reader', stdin=configmap('new'))
    assert done.code == 1
    assert 'creating' in done.err
    assert 'cannot create resource "configmaps"' in done.err


def test_a_conflict_of_server_side_apply_names_the_way_out(space):
    space('apply', '--server-side', '--field-manager=other', '-f', '-', stdin=configmap('old'))
    done = space('apply', '--server-side', '-f', '-', stdin=configmap('new'))
    assert done.code == 1
    assert 'take them over with --force-conflicts' in done.err
    assert stored(space) == 'old'


def test_replace_needs_no_right_to_read(space):
    space('create', '-f', '-', stdin=configmap('old'))
    allow(space, 'writer', 'update', 'configmaps')
    assert space('replace', '-f', '-', '--as=writer', stdin=configmap('new')).code == 0
    assert stored(space) == 'new'


@pytest.mark.parametrize(('kind', 'spec'), [('ConfigMap', None), ('Service', {'ports': [{'port': 80}]})])
def test_describe_leaves_out_the_related_objects_that_may_not_be_read(space, kind, spec):
    manifest = {'apiVersion': 'v1', 'kind': kind, 'metadata': {'name': 'a'}}
    if spec:
        manifest['spec'] = spec | {'clusterIP': 'None'}
    assert space('create', '-f', '-', stdin=json.dumps(manifest)).code == 0
    allow(space, 'reader', 'get', 'configmaps,services')
    done = space('describe', kind.lower(), 'a', '--as=reader')
    assert (done.code, done.err) == (0, '')
    assert done.out.split()[:2] == ['Name:', 'a']


def test_a_user_is_not_created_by_one_who_may_not_approve_and_the_request_is_removed(kctl):
    kctl('create', 'clusterrole', 'asker', '--verb=create,delete', '--resource=certificatesigningrequests')
    kctl('create', 'clusterrolebinding', 'asker', '--clusterrole=asker', '--user=asker')
    before = kctl('get', 'csr', '-o', 'name').out
    done = kctl('create', 'user', 'alice', '--as=asker')
    assert (done.code, done.out) == (1, '')
    assert 'the certificate of alice may not be approved by you' in done.err
    assert kctl('get', 'csr', '-o', 'name').out == before
    kctl('delete', 'clusterrole,clusterrolebinding', 'asker')


def test_drain_fails_if_it_cannot_list_the_pods_or_the_daemonset_of_one_is_missing(space):
    space('create', '-f', '-', stdin='{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "unlisted"}}')
    space('create', 'sa', 'default')
    owner = {'apiVersion': 'apps/v1', 'kind': 'DaemonSet', 'name': 'gone', 'uid': 'u', 'controller': True}
    pod = {'metadata': {'ownerReferences': [owner]}, 'spec': {'nodeName': 'unlisted'}}
    assert space('run', 'p', '--image=a', f'--overrides={json.dumps(pod)}').code == 0
    space('create', 'clusterrole', 'cordoner', '--verb=get,patch', '--resource=nodes')
    space('create', 'clusterrolebinding', 'cordoner', '--clusterrole=cordoner', '--user=cordoner')
    refused = space('drain', 'unlisted', '--as=cordoner')
    orphaned = space('drain', 'unlisted', '--ignore-daemonsets')
    left = space('get', 'pods', '-o', 'name').out
    space('delete', 'pod', 'p', '--force', '--grace-period=0')
    space('delete', 'node/unlisted', 'clusterrole/cordoner', 'clusterrolebinding/cordoner')
    assert (refused.code, orphaned.code, left) == (1, 1, 'pod/p\n')
    assert 'cannot list resource "pods"' in refused.err
    assert '"gone" not found' in orphaned.err


def test_a_url_of_a_missing_example_is_an_error_of_the_cluster(server):
    with pytest.raises(cluster.ClusterError, match=r'example absent has no URL: .*not found'):
        cluster._url_of('absent', SimpleNamespace(kubeconfig=server))
