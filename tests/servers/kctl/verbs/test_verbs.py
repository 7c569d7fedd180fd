"""What `kctl` does unlike kubectl, or without it. like_kubectl/table.txt has all that the two share."""

import http.server
from functools import partial

import pytest

from tests.support.servers import serving

CONFIG = """
apiVersion: v1
kind: ConfigMap
metadata: {name: %s, labels: {app: web}}
data: {key: "%s"}
"""


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('a: b: c', 'STDIN:1:5: mapping values are not allowed in this context'),
        ('- 1\n- 2', 'STDIN: an object is expected, not list'),
        ('kind: Pod', 'STDIN: an object without apiVersion'),
        ('apiVersion: v1\nkind: Pod\nmetadata: 7', 'STDIN: metadata: a mapping is expected, not int'),
        ('apiVersion: v1\nkind: ConfigMap', 'STDIN: metadata.name may not be empty'),
        ('"\\xff', 'STDIN:2:1: found unexpected end of stream'),
        ('a: &x [1]\nb: *y', "STDIN:2:4: unknown anchor 'y' referenced"),
    ],
)
def test_a_broken_manifest_is_reported_in_one_line_with_its_position(space, text, message):
    reply = space('apply', '-f', '-', stdin=text)
    assert reply.code == 1
    assert reply.err == f'error: {message}\n'


@pytest.mark.parametrize(
    ('words', 'advice'),
    [
        (('apply',), 'must specify one of -f and -k'),
        (('image', 'rm', ''), 'image name may not be empty'),
        (('image', 'rm', 'a', '--node', ''), 'node name may not be empty'),
        (('patch', 'cm/a', '-p', '{'), 'unable to parse the patch'),
    ],
)
def test_an_unsupported_verb_or_flag_is_refused_with_an_alternative(kctl, words, advice):
    refused = kctl(*words)
    assert refused.code == 1
    assert advice in refused.err
    assert len(refused.err.splitlines()) == 1


@pytest.mark.parametrize(
    ('words', 'advice'),
    [
        (('create', 'cluster'), 'kctl cluster up'),
        (('create', 'rol', 'x'), 'The commands are clusterrole,'),
        (('create', 'secret', 'x'), 'docker-registry, generic, tls'),
    ],
)
def test_an_unknown_kind_of_create_is_refused_with_the_known_ones(kctl, words, advice):
    refused = kctl(*words)
    assert refused.code == 1
    assert advice in refused.err.splitlines()[0]


@pytest.mark.parametrize(
    ('line', 'advice'),
    [
        ('debug node/node-1', '`debug` is for kubectl'),
        ('cp a web:b --retries=3', 'the flag --retries is for kubectl'),
        ('-n x auth reconcile -f a.yaml', '`auth reconcile` is for kubectl'),
        ('apply -k .', 'kubectl kustomize . | kctl apply -f -'),
        ('apply --prune -f .', 'the flag --prune is for kubectl'),
        ('--profile=cpu get pods', 'the flag --profile is for kubectl'),
        ('set image deploy/a a=b --record', 'the flag --record is for kubectl'),
        ('api-resources -o json', '`api-resources -o json` is for kubectl'),
        ('cluster-info dump', '`cluster-info dump` is for kubectl'),
        ('get pods -o go-template={{.kind}}', 'go-template is for kubectl'),
    ],
)
def test_what_only_kubectl_has_is_refused_with_an_exit_code_that_is_no_answer(kctl, line, advice):
    refused = kctl(*line.split())
    assert refused.code == 69
    assert advice in refused.err
    assert 'Install kubectl' in refused.err
    assert len(refused.err.splitlines()) == 1


def test_a_mistyped_flag_is_not_taken_for_one_of_kubectl(kctl):
    refused = kctl('apply', '--prun')
    assert (refused.code, refused.err.splitlines()[0]) == (1, 'error: unknown flag: --prun')


def test_a_manifest_is_read_from_a_url(space, tmp_path):
    (tmp_path / 'c.yaml').write_text(CONFIG % ('far', '1'))
    handler = partial(http.server.SimpleHTTPRequestHandler, directory=str(tmp_path))
    with serving(http.server.ThreadingHTTPServer(('127.0.0.1', 0), handler)) as web:
        url = f'http://127.0.0.1:{web.server_port}'
        assert space('apply', '-f', f'{url}/c.yaml').out == 'configmap/far created\n'
        assert 'unable to read URL' in space('apply', '-f', f'{url}/none.yaml').err


def test_describe_node_counts_sidecars(space):
    space(
        'apply',
        *('-f', '-'),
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


def test_a_user_to_impersonate_may_have_any_letters(kctl):
    assert 'User "zoë-李" cannot list' in kctl('get', 'pods', '--as', 'zoë-李').err
