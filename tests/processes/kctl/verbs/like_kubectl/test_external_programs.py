"""`diff -f` and `edit`, which run another program. kubectl passes the same tests."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.localcluster import OFFLINE
from tests.support.hush import hushed
from tests.support.kctl.verbs.like_kubectl.files import config_map
from tests.support.kubectl import KUBECTL

PROGRAMS = ['kctl', pytest.param('kubectl', marks=pytest.mark.needs('kubectl'))]


@pytest.fixture(params=PROGRAMS)
def run(request, space, server, tmp_path):
    """Runs the program under test in a namespace that has the ConfigMaps `a` and `b`, made by `apply`."""
    for name in 'ab':
        assert space('apply', '-f', '-', stdin=config_map(f'name: {name}', 'data: {k: old, gone: x}')).code == 0
    namespace = space('get', 'cm', 'a', '-o', 'jsonpath={.metadata.namespace}').out
    program = [KUBECTL] if request.param == 'kubectl' else [sys.executable, '-m', 'kctl']

    def call(*args, stdin='', **variables):
        env = (
            os.environ
            | OFFLINE
            | {'KUBECONFIG': str(server), 'HOME': str(tmp_path), 'TMPDIR': str(tmp_path), **variables}
        )
        argv = [*program, '-n', namespace, *args]
        return subprocess.run(argv, input=stdin, env=env, capture_output=True, text=True, check=False, timeout=60)

    return call


def changes(done):
    return done.returncode, re.findall(r'(?m)^([-+]) +(\w+: .*)', done.stdout)


def data(space, name):
    return json.loads(space('get', 'cm', name, '-o', 'jsonpath={.data}').out)


def test_diff_shows_what_apply_would_change_and_changes_nothing(run, space):
    assert changes(run('diff', '-f', '-', stdin=config_map('name: a', 'data: {k: old, gone: x}'))) == (0, [])
    new = config_map('name: a', 'data: {k: new}')
    assert changes(run('diff', '-f', '-', stdin=new)) == (1, [('-', 'gone: x'), ('-', 'k: old'), ('+', 'k: new')])
    assert ('+', 'k: new') in changes(run('diff', '--server-side', '--force-conflicts', '-f', '-', stdin=new))[1]
    assert ('+', 'name: c') in changes(run('diff', '-f', '-', stdin=config_map('name: c')))[1]
    assert (data(space, 'a'), space('get', 'cm', 'c').code) == ({'k': 'old', 'gone': 'x'}, 1)


def test_diff_masks_the_values_of_a_secret(run, space):
    same, old, new, more = map(hushed, '1234')
    space('create', 'secret', 'generic', 's', f'--from-literal=same={same}', f'--from-literal=other={old}')
    values = {'same': same, 'other': new, 'more': more}
    secret = json.dumps({'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': 's'}, 'stringData': values})
    expected = [('-', "other: '*** (before)'"), ('+', "more: '***'"), ('+', "other: '*** (after)'")]
    assert changes(run('diff', '-f', '-', stdin=secret)) == (1, expected)


def test_an_error_of_diff_cannot_be_taken_for_a_difference(run):
    failed = [
        run('diff', '-f', 'nosuch.yaml'),
        run('diff', '--nosuch'),
        run('diff', '-f', '-', stdin=config_map('name: Bad_Name')),
        run('diff', '-f', '-', '--server=https://127.0.0.1:1', stdin=config_map('name: a')),
        run('diff', '-f', '-', stdin=config_map('name: a'), KUBECTL_EXTERNAL_DIFF='nosuch'),
    ]
    assert [done.returncode for done in failed] == [2] * len(failed)


def test_edit_patches_only_what_was_changed(run, space, tmp_path):
    done = run('edit', 'cm', 'a', 'b', EDITOR="sed -i '0,/ k: old/s// k: new/'")
    assert (done.returncode, done.stdout) == (0, 'configmap/a edited\nconfigmap/b skipped\n')
    assert [data(space, name)['k'] for name in 'ab'] == ['new', 'old']
    done = run('edit', 'cm/a', '-o', 'json', KUBE_EDITOR='sed -i \'/^ *"gone"/d\'', EDITOR='false')
    assert (done.returncode, data(space, 'a')) == (0, {'k': 'new'})
    done = run('edit', 'cm/a', EDITOR='true')
    assert (done.returncode, done.stderr) == (0, 'Edit cancelled, no changes made.\n')
    assert list(tmp_path.glob('*-edit-*')) == []


def test_edit_keeps_the_change_of_another_writer(run, space):
    other = f'{sys.executable} -m kctl -n $(sed -n "s/^  namespace: //p" "$1") label cm a other=1'
    assert run('edit', 'cm/a', EDITOR=f"""sh -c '{other}; sed -i "s/ k: old/ k: new/" "$1"' sh""").returncode == 0
    assert space('get', 'cm', 'a', '-o', 'jsonpath={.data.k} {.metadata.labels.other}').out == 'new 1'


@pytest.mark.parametrize('edit', ['s/ k: old/ bad key: mine/', 's/ k: old/ k: [mine/', 's/ name: a$/ name: mine/'])
def test_an_edit_that_cannot_be_saved_is_kept_in_a_file(run, space, edit):
    done = run('edit', 'cm/a', EDITOR=f"sed -i '{edit}'")
    kept = re.search('A copy of your changes has been stored to "(.*)"', done.stderr)[1]
    assert (done.returncode, data(space, 'a')['k']) == (1, 'old')
    assert 'mine' in Path(kept).read_text()


def test_an_invalid_edit_is_opened_again_with_its_error(run, space):
    correct = 'if grep -q "^#.*bad key" "$1"; then s="s/ bad key:/ k:/"; else s="s/ k: old/ bad key: new/"; fi'
    done = run('edit', 'cm/a', EDITOR=f"""sh -c '{correct}; sed -i "$s" "$1"' sh""")
    assert (done.returncode, data(space, 'a')['k']) == (0, 'new')
