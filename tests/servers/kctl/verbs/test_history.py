"""`kctl why`, `history`, `diff` and `get --as-of` against a real API server."""

import json
import re
from datetime import datetime

import pytest

from kapi.server.handlers import history as routes
from kctl.verbs import history


def test_the_verbs_show_past_states_changes_and_authors(space, monkeypatch):
    space('create', 'configmap', 'app', '--from-literal', 'mode=slow', '--from-literal', 'ini=a\nb\n')
    space('create', 'configmap', 'old')
    space('label', 'cm/old', 'tier=one')
    then = datetime.now().isoformat()
    space('patch', 'cm/app', '-p', r'{"data":{"mode":"fast\u001b[2J","ini":"a\nc\n"}}')
    space('delete', 'cm/old')
    assert space('get', 'cm/app', '--as-of', then, '-o', 'jsonpath={.data.mode}').out == 'slow'
    assert space('get', 'cm', '--as-of', then, '-l', 'tier=one', '--no-headers').out.split()[:-1] == ['old', '0']
    monkeypatch.setattr(history, 'PAGE', 1)
    assert re.sub(r'\S+ \S+:\d\d  ', '', space('history', 'cm/old').out).splitlines() == [
        'created, by kubernetes-admin (kctl create)',
        'updated, by kubernetes-admin (kctl label)',
        '  + metadata.labels.tier: one',
        'deleted, by kubernetes-admin (kctl delete)',
    ]
    assert 'older changes' in space('history', 'cm/old', '--limit', '2').err
    lines = space('diff', '--from', then).out.splitlines()
    assert {'  ~ data.mode: slow → fast^[[2J', '      -b', '      +c'} < set(lines)
    assert space('diff', 'cm/old', '--from', then).out == 'configmap/old deleted, by kubernetes-admin (kctl delete)\n'
    assert 'Warning: the history begins at' in space('diff', '--from', '1d').err
    assert re.search(r'Who deleted it\?\n.*\n.* by kubernetes-admin \(kctl delete\)', space('why', 'cm/old').out)


def test_why_with_a_type_explains_the_objects_that_have_a_problem(space):
    assert space('why', 'svc').err == 'No resources found.\n'
    space('create', 'configmap', 'fine')
    assert 'Nothing is waiting or failing' in space('why', 'cm').err
    for name in ('a', 'b'):
        spec = {'selector': {'app': name}, 'ports': [{'port': 80}]}
        service = {'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': name, 'labels': {'n': name}}}
        assert space('apply', '-f', '-', stdin=json.dumps(service | {'spec': spec})).code == 0
    assert re.findall(r'== (\S+)|labels (app=.)', space('why', 'svc,cm').out) == [
        ('service/a', ''),
        ('', 'app=a'),
        ('service/b', ''),
        ('', 'app=b'),
    ]
    (only,) = json.loads(space('why', 'svc', '-l', 'n=b', '-o', 'json').out)['items']
    assert only['object']['name'] == 'b'


@pytest.mark.parametrize(
    ('command', 'error'),
    [
        ('why nothing', 'pods "nothing" not found'),
        ('why pod a b', 'exactly one object'),
        ('why pod/a --as eve', 'cannot get resource "pods"'),
        ('get pod a --as-of 0s', 'did not exist at'),
        ('get pods --as-of 2d', 'reaches back only'),
        ('get pods --as-of noon', 'invalid time "noon"'),
        ('get pods --as-of 1s -w', 'cannot be combined'),
        ('diff deploy --from=', 'kctl diff --from 10m'),
    ],
)
def test_a_wrong_argument_gets_a_message_that_names_it(kctl, command, error):
    result = kctl(*command.split())
    assert result.code == 1, result.err
    assert error in result.err, result.err


def test_a_server_without_history_does_not_answer_a_past_query_with_the_present(kctl, monkeypatch):
    monkeypatch.setattr(routes, 'PATHS', ())
    assert 'keeps no history' in kctl('get', 'ns', '--as-of', '0s').err
