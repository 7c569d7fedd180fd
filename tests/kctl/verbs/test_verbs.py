"""The verbs against a real API server: what they print, and with which exit code."""

from __future__ import annotations

import base64
import contextlib
import http.server
import json
import threading
from functools import partial

import pytest
import yaml

from kcore import KUBERNETES, __version__
from kctl.verbs.lib.session import Flags, Session
from tests.hush import hushed

CONFIG = """
apiVersion: v1
kind: ConfigMap
metadata: {name: %s, labels: {app: web}}
data: {key: "%s"}
"""
DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: one, image: a, env: [{name: A, value: "1"}, {name: B, value: "2"}]}
      - {name: two, image: b}
"""


def test_apply_says_created_unchanged_and_configured(space):
    first = CONFIG % ('c', 'old')
    assert space('apply', '-f', '-', stdin=first).out == 'configmap/c created\n'
    assert space('apply', '-f', '-', stdin=first).out == 'configmap/c unchanged\n'
    assert space('apply', '-f', '-', stdin=CONFIG % ('c', 'new')).out == 'configmap/c configured\n'
    assert space('get', 'cm', 'c', '-o', 'jsonpath={.data.key}').out == 'new'


def test_apply_removes_what_the_manifest_dropped_and_keeps_what_others_wrote(space):
    space('apply', '-f', '-', stdin=DEPLOYMENT)
    space('scale', 'deploy/web', '--replicas=7')
    space('annotate', 'deploy', 'web', 'note=mine')
    slimmer = DEPLOYMENT.replace('  replicas: 2\n', '').replace(', {name: B, value: "2"}', '')
    slimmer = slimmer.replace('      - {name: two, image: b}\n', '')
    assert space('apply', '-f', '-', stdin=slimmer).out == 'deployment.apps/web configured\n'
    found = json.loads(space('get', 'deploy', 'web', '-o', 'json').out)
    containers = found['spec']['template']['spec']['containers']
    assert [c['name'] for c in containers] == ['one']
    assert [e['name'] for e in containers[0]['env']] == ['A']
    assert found['metadata']['annotations']['note'] == 'mine'
    assert space('apply', '-f', '-', stdin=slimmer).out == 'deployment.apps/web unchanged\n'


def test_apply_reads_directories_and_goes_on_after_a_bad_object(space, tmp_path):
    (tmp_path / 'a.yaml').write_text(CONFIG % ('a', '1') + '---' + CONFIG % ('Bad_Name', '1'))
    (tmp_path / 'b.yml').write_text(CONFIG % ('b', '1'))
    (tmp_path / 'notes.txt').write_text('not a manifest')
    reply = space('apply', '-f', str(tmp_path))
    assert reply.code == 1
    assert reply.out == 'configmap/a created\nconfigmap/b created\n'
    assert reply.err.startswith('The ConfigMap "Bad_Name" is invalid: metadata.name: Invalid value: "Bad_Name"')


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('a: b: c', 'STDIN:1:5: mapping values are not allowed in this context'),
        ('- 1\n- 2', 'STDIN: an object is expected, not list'),
        ('kind: Pod', 'STDIN: an object without apiVersion'),
        ('apiVersion: v1\nkind: Pod\nmetadata: 7', 'STDIN: metadata: a mapping is expected, not int'),
        ('apiVersion: v1\nkind: ConfigMap', 'STDIN: metadata.name: a name is required to apply'),
        ('"\\xff', 'STDIN:1:6: found unexpected end of stream'),
        ('a: &x [*x]\nb: *y', 'STDIN:2:4: found undefined alias'),
    ],
)
def test_a_broken_manifest_is_one_line_that_says_where(space, text, message):
    reply = space('apply', '-f', '-', stdin=text)
    assert reply.code == 1
    assert reply.err == f'error: {message}\n'


def test_an_unknown_kind_a_missing_file_and_a_wrong_namespace_are_named(space):
    unknown = 'apiVersion: v9\nkind: Foo\nmetadata: {name: x}'
    assert 'no matches for kind "Foo" in version "v9"' in space('apply', '-f', '-', stdin=unknown).err
    assert space('apply', '-f', '/none.yaml').err == 'error: the path "/none.yaml" does not exist\n'
    foreign = (CONFIG % ('c', '1')).replace('{name: c', '{namespace: other, name: c')
    assert (
        'the namespace from the provided object "other" does not match' in space('apply', '-f', '-', stdin=foreign).err
    )


def test_get_prints_the_servers_columns(space):
    space('apply', '-f', '-', stdin=DEPLOYMENT)
    lines = space('get', 'deploy').out.splitlines()
    assert lines[0].split() == ['NAME', 'READY', 'UP-TO-DATE', 'AVAILABLE', 'AGE']
    assert lines[1].startswith('web    0/2     0            0           ')
    wide = space('get', 'deployments.apps', '-o', 'wide', '--no-headers').out.split()
    assert wide[-3:] == ['one,two', 'a,b', 'app=web']


def test_get_shows_several_kinds_with_their_names_prefixed(space):
    space('apply', '-f', '-', stdin=CONFIG % ('c', '1') + '---' + DEPLOYMENT)
    blocks = space('get', 'cm,deploy').out.split('\n\n')
    assert blocks[0].splitlines()[1].startswith('configmap/c ')
    assert blocks[1].splitlines()[1].startswith('deployment.apps/web ')


def test_get_in_other_forms(space):
    space('apply', '-f', '-', stdin=CONFIG % ('a', '1') + '---' + CONFIG % ('b', 'yes'))
    assert space('get', 'cm', '-o', 'name', '-l', 'app=web').out == 'configmap/a\nconfigmap/b\n'
    assert space('get', 'cm', '-o', 'custom-columns=N:.metadata.name,K:.data.key,X:.none').out == (
        'N     K     X\na     1     <none>\nb     yes   <none>\n'
    )
    whole = yaml.safe_load(space('get', 'cm', 'b', '-o', 'yaml').out)
    assert (whole['kind'], whole['data']) == ('ConfigMap', {'key': 'yes'})
    listed = json.loads(space('get', 'cm', '-o', 'json').out)
    assert (listed['kind'], len(listed['items'])) == ('List', 2)
    assert space('get', 'cm', '-L', 'app', '--show-labels').out.splitlines()[1].split()[-2:] == ['web', 'app=web']
    field = space('get', 'cm', '--field-selector', 'metadata.name=b', '-oname')
    assert field.out == 'configmap/b\n'


def test_get_says_when_there_is_nothing(space, kctl):
    empty = space('get', 'pods')
    assert empty.code == 0
    assert empty.err.startswith('No resources found in n')
    missing = kctl('get', 'pod', 'nosuch')
    assert (missing.code, missing.err) == (1, 'Error from server (NotFound): pods "nosuch" not found\n')
    assert kctl('get', 'pod', 'nosuch', '--ignore-not-found').code == 0
    assert kctl('get', 'wibble').err == 'error: the server doesn\'t have a resource type "wibble"\n'


def test_get_all_namespaces_has_a_column_for_them(space, kctl):
    space('apply', '-f', '-', stdin=CONFIG % ('everywhere', '1'))
    lines = kctl('get', 'cm', '-A').out.splitlines()
    assert lines[0].split()[:2] == ['NAMESPACE', 'NAME']
    assert any(line.split()[1] == 'everywhere' for line in lines[1:])


def test_create_refuses_what_exists(space):
    assert space('create', '-f', '-', stdin=CONFIG % ('c', '1')).out == 'configmap/c created\n'
    again = space('create', '-f', '-', stdin=CONFIG % ('c', '1'))
    assert again.code == 1
    assert again.err == (
        'Error from server (AlreadyExists): error when creating "STDIN": configmaps "c" already exists\n'
    )


def test_create_has_short_forms(space):
    assert space('create', 'deployment', 'd', '--image=x:1', '-r', '3').out == 'deployment.apps/d created\n'
    assert space('get', 'deploy', 'd', '-o', 'jsonpath={.spec.replicas}').out == '3'
    assert space('create', 'cm', 'c', '--from-literal=a=b').code == 0
    assert space('create', 'sa', 'robot').out == 'serviceaccount/robot created\n'


def test_secrets_and_configmaps_are_made_from_values_files_and_variables(space, tmp_path, monkeypatch):
    (tmp_path / 'a.txt').write_text('text')
    (tmp_path / 'b.bin').write_bytes(b'\xff')
    (tmp_path / 'env').write_text('# none\nX=1=2\nHERE\n')
    monkeypatch.setenv('HERE', 'there')
    sources = (f'--from-file={tmp_path}/b.bin', f'--from-file=k={tmp_path}/a.txt', f'--from-env-file={tmp_path}/env')
    assert (
        space('create', 'secret', 'generic', 's', f'--from-literal=a={hushed("b=c")}', *sources).out
        == 'secret/s created\n'
    )
    secret = json.loads(space('get', 'secret', 's', '-o', 'json').out)
    assert secret['type'] == 'Opaque'
    assert {k: base64.b64decode(v) for k, v in secret['data'].items()} == {
        'a': hushed('b=c').encode(), 'k': b'text', 'b.bin': b'\xff', 'X': b'1=2', 'HERE': b'there',
    }  # fmt: skip
    assert space('create', 'cm', 'c', *sources).code == 0
    config = json.loads(space('get', 'cm', 'c', '-o', 'json').out)
    assert (config['data']['k'], config['binaryData']) == ('text', {'b.bin': '/w=='})
    assert 'another key' in space('create', 'cm', 'd', *sources, '--from-literal=k=1').err


def test_a_registrys_secret_has_what_the_kubelet_reads(space):
    flags = ('--docker-server=r.example', '--docker-username=me', '--docker-password=word')
    made = json.loads(space('create', 'secret', 'docker-registry', 'r', *flags, '-o', 'json').out)
    assert json.loads(base64.b64decode(made['data']['.dockerconfigjson'])) == {
        'auths': {'r.example': {'username': 'me', 'password': 'word', 'auth': 'bWU6d29yZA=='}}
    }


def test_run_and_expose(space):
    flags = ('--port=80', '--env=A=b=c', '--restart=Never')
    assert space('run', 'web', '--image=x:1', *flags, '--', 'go', '-v').out == 'pod/web created\n'
    pod = json.loads(space('get', 'pod', 'web', '-o', 'json').out)
    container = pod['spec']['containers'][0]
    assert (container['args'], container['env']) == (['go', '-v'], [{'name': 'A', 'value': 'b=c'}])
    assert space('expose', 'pod', 'web', '--name=w').out == 'service/w exposed\n'
    service = json.loads(space('get', 'svc', 'w', '-o', 'json').out)
    assert (service['spec']['selector'], service['spec']['ports'][0]['port']) == ({'run': 'web'}, 80)
    assert 'for kubectl' in space('run', 'x', '--image=y', '-i').err


@pytest.mark.parametrize(
    ('words', 'advice'),
    [
        (('drain', 'node-1'), '`drain` is for kubectl'),
        (('apply', '-k', '.'), 'kubectl kustomize . | kctl apply -f -'),
        (('apply',), 'must specify -f'),
        (('create', 'cluster'), 'kctl cluster up'),
        (('create', 'role', 'x'), '`create role` is for kubectl'),
        (('create', 'secret', 'x'), 'one of generic, tls, docker-registry'),
    ],
)
def test_what_kctl_has_not_comes_with_the_way_to_have_it(kctl, words, advice):
    refused = kctl(*words)
    assert refused.code == 1
    assert advice in refused.err
    assert len(refused.err.splitlines()) == 1


def test_version_and_completion(kctl):
    assert kctl('--version').out == f'kubeling {__version__} (Kubernetes v{KUBERNETES})\n'
    assert '_KCTL_COMPLETE' in kctl('completion', 'bash').out
    assert kctl('help', 'cluster', 'up').out == kctl('cluster', 'up', '--help').out


def test_a_manifest_is_read_from_a_url(space, tmp_path):
    (tmp_path / 'c.yaml').write_text(CONFIG % ('far', '1'))
    handler = partial(http.server.SimpleHTTPRequestHandler, directory=str(tmp_path))
    with http.server.ThreadingHTTPServer(('127.0.0.1', 0), handler) as web:
        thread = threading.Thread(target=web.serve_forever, kwargs={'poll_interval': 0.01})
        thread.start()
        url = f'http://127.0.0.1:{web.server_port}'
        assert space('apply', '-f', f'{url}/c.yaml').out == 'configmap/far created\n'
        assert 'unable to read URL' in space('apply', '-f', f'{url}/none.yaml').err
        web.shutdown()
        thread.join()


def test_json_with_pairs_of_surrogates_is_applied(space):
    text = json.dumps({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'c'}, 'data': {'a': '\U0001f600'}})
    assert '\\ud83d' in text
    assert space('apply', '-f', '-', stdin=text).out == 'configmap/c created\n'
    assert space('get', 'cm', 'c', '-o', 'jsonpath={.data.a}').out == '\U0001f600'


def test_delete_by_name_by_selector_by_file_and_what_is_missing(space):
    for name in 'abcd':
        space('apply', '-f', '-', stdin=CONFIG % (name, '1'))
    assert space('delete', 'cm', 'a').out == 'configmap "a" deleted\n'
    assert space('delete', '-f', '-', stdin=CONFIG % ('b', '1')).out == 'configmap "b" deleted\n'
    assert (
        space('delete', 'cm', '-l', 'app=web', '--wait=false').out == 'configmap "c" deleted\nconfigmap "d" deleted\n'
    )
    gone = space('delete', 'cm/a')
    assert (gone.code, gone.err) == (1, 'Error from server (NotFound): configmaps "a" not found\n')
    assert space('delete', 'cm', 'a', '--ignore-not-found').code == 0
    assert 'no name was specified' in space('delete', 'cm').err


def test_delete_waits_only_as_long_as_it_is_told(space):
    held = (CONFIG % ('held', '1')).replace('{name: held', '{finalizers: [example.com/hold], name: held')
    space('apply', '-f', '-', stdin=held)
    reply = space('delete', 'cm', 'held', '--timeout=200ms')
    assert (reply.code, reply.err) == (1, 'error: timed out waiting for the condition on configmaps/held\n')
    free = '[{"op":"remove","path":"/metadata/finalizers"}]'
    assert space('patch', 'cm', 'held', '--type=json', '-p', free).code == 0
    assert space('wait', '--for=delete', 'cm/held', '--timeout=60s').code == 0


def test_scale_and_its_precondition(space):
    space('apply', '-f', '-', stdin=DEPLOYMENT)
    assert space('scale', 'deployment', 'web', '--replicas=5').out == 'deployment.apps/web scaled\n'
    assert 'Expected replicas to be 1, was 5' in space(
        'scale', 'deploy/web', '--replicas=2', '--current-replicas=1'
    ).err  # fmt: skip
    assert space('scale', 'cm/nothing', '--replicas=1').code == 1


def test_label_and_annotate(space):
    space('apply', '-f', '-', stdin=CONFIG % ('c', '1'))
    assert space('label', 'cm', 'c', 'tier=a').out == 'configmap/c labeled\n'
    assert space('label', 'cm', 'c', 'tier=a').out == 'configmap/c not labeled\n'
    taken = space('label', 'cm', 'c', 'tier=b')
    assert (taken.code, taken.err) == (1, "error: 'tier' already has a value (a), and --overwrite is false\n")
    assert space('label', 'cm', 'c', 'tier=b', '--overwrite').out == 'configmap/c labeled\n'
    assert space('label', 'cm/c', 'tier-').out == 'configmap/c unlabeled\n'
    assert space('annotate', 'cm', 'c', 'note=x').out == 'configmap/c annotated\n'
    bad = space('label', 'cm', 'c', 'bad key=1')
    assert bad.code == 1
    assert bad.err.startswith('The ConfigMap "c" is invalid: metadata.labels: ')


def test_patch_of_three_kinds(space):
    space('apply', '-f', '-', stdin=DEPLOYMENT)
    strategic = '{"spec":{"template":{"spec":{"containers":[{"name":"one","image":"z"}]}}}}'
    assert space('patch', 'deploy', 'web', '-p', strategic).out == 'deployment.apps/web patched\n'
    assert space('patch', 'deploy', 'web', '-p', strategic).out == 'deployment.apps/web patched (no change)\n'
    images = '{.spec.template.spec.containers[*].image}'
    assert space('get', 'deploy', 'web', f'-ojsonpath={images}').out == 'z b'
    assert space('patch', 'deploy/web', '--type=merge', '-p', 'spec: {replicas: 9}').code == 0
    assert 'unable to parse the patch' in space('patch', 'deploy/web', '-p', '{').err


def test_wait_for_a_field_and_a_condition_that_does_not_come(space):
    space('apply', '-f', '-', stdin=DEPLOYMENT)
    assert space('wait', 'deploy/web', '--for=jsonpath={.spec.replicas}=2').out == 'deployment.apps/web condition met\n'
    late = space('wait', 'deploy/web', '--for=condition=Available', '--timeout=300ms')
    assert (late.code, late.err) == (1, 'error: timed out waiting for the condition on deployments/web\n')


def test_rollout_restart_pause_and_resume(space):
    space('apply', '-f', '-', stdin=DEPLOYMENT)
    assert space('rollout', 'restart', 'deploy/web').out == 'deployment.apps/web restarted\n'
    assert space('rollout', 'pause', 'deploy/web').out == 'deployment.apps/web paused\n'
    assert 'already paused' in space('rollout', 'pause', 'deploy/web').err
    assert space('rollout', 'resume', 'deploy/web').out == 'deployment.apps/web resumed\n'
    assert space('rollout', 'history', 'deploy/web').out.splitlines()[0] == 'deployment.apps/web '
    assert 'no rollout history found' in space('rollout', 'undo', 'deploy/web').err


def test_describe_shows_fields_and_the_absence_of_events(space):
    space('apply', '-f', '-', stdin=CONFIG % ('c', 'value'))
    text = space('describe', 'cm', 'c').out
    assert text.startswith('Name:         c\nNamespace:    n')
    assert 'Labels:       app=web\n' in text
    assert '\nkey:\n----\nvalue\n' in text
    assert text.rstrip().endswith('Events:  <none>')
    space('apply', '-f', '-', stdin=DEPLOYMENT)
    text = space('describe', 'deploy/web').out
    assert 'Replicas:               2 desired | 0 updated | 0 total | 0 available | 0 unavailable\n' in text
    assert space('describe', 'sa', 'nosuch').code == 1


def test_describe_node_counts_sidecars(space):
    space(
        'apply',
        '-f',
        '-',
        stdin="""
{apiVersion: v1, kind: Node, metadata: {name: counted}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: default}}
---
{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {nodeName: counted,
  containers: [{name: c, image: x, resources: {requests: {cpu: 100m}}}],
  initContainers: [{name: s, image: x, restartPolicy: Always, resources: {requests: {cpu: 20m}}}]}}
""",
    )
    assert ['cpu', '120m'] in [line.split()[:2] for line in space('describe', 'node', 'counted').out.splitlines()]


def test_what_the_server_serves(kctl):
    rows = [line.split() for line in kctl('api-resources').out.splitlines()]
    assert rows[0] == ['NAME', 'SHORTNAMES', 'APIVERSION', 'NAMESPACED', 'KIND']
    assert ['pods', 'po', 'v1', 'true', 'Pod'] in rows
    assert 'deployments.apps\n' in kctl('api-resources', '-o', 'name', '--api-group=apps').out
    assert 'apps/v1' in kctl('api-versions').out.splitlines()
    assert kctl('cluster-info').out.startswith('Kubernetes control plane is running at https://127.0.0.1:')
    assert kctl('version').out.splitlines()[1].startswith('Server Version: v1.')


def test_impersonation_and_refusal(kctl):
    reply = kctl('get', 'pods', '--as=bob')
    assert reply.code == 1
    assert reply.err.startswith('Error from server (Forbidden): pods is forbidden: User "bob" cannot list resource')


def test_get_watch_goes_on_from_the_list(space, server):
    session = Session(Flags(kubeconfig=str(server)))
    params = {'watch': 'true', 'labelSelector': 'app=web', 'fieldSelector': 'metadata.name=later'}
    seen: list[str] = []

    def follow() -> None:
        with contextlib.closing(session.http.lines('/api/v1/configmaps', params)) as lines:
            seen.append(json.loads(next(lines))['object']['metadata']['name'])

    thread = threading.Thread(target=follow)
    thread.start()
    space('apply', '-f', '-', stdin=CONFIG % ('later', '1'))
    thread.join(20)
    session.close()
    assert seen == ['later']
