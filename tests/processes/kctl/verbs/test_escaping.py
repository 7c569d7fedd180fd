"""Text that others wrote cannot rewrite the screen, unless the user asks for a raw format."""

import json
import os
import subprocess
import sys

import pytest

from tests.lab.localcluster import OFFLINE

HOSTILE = 'a\x1b[2J\x07\x9b\rz'
SHOWN = r'a^[[2J\u0007\u009b\r'


@pytest.fixture
def program(space):
    """Run `kctl` as a process beside a hostile ConfigMap and its Event, and return all that it prints."""
    about = {'apiVersion': 'v1', 'kind': 'ConfigMap'}
    made = {'metadata': {'name': 'c', 'annotations': {'note': HOSTILE}}, 'data': {'k': HOSTILE}}
    meta = json.loads(space('create', '-f', '-', '-o', 'json', stdin=json.dumps(about | made)).out)['metadata']
    involved = about | {'name': 'c', 'namespace': meta['namespace'], 'uid': meta['uid']}
    event = {'apiVersion': 'v1', 'kind': 'Event', 'metadata': {'name': 'e'}, 'type': 'Warning', 'reason': 'Odd'}
    said = {'message': HOSTILE, 'involvedObject': involved}
    assert space('create', '-f', '-', stdin=json.dumps(event | said)).code == 0

    def run(*words):
        line = [sys.executable, '-m', 'kctl', '-n', meta['namespace'], *words]
        ran = subprocess.run(
            line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=os.environ | OFFLINE, check=False
        )
        return ran.stdout.decode()

    return run


@pytest.mark.parametrize(
    'words',
    [
        ('describe', 'cm/c'),
        ('events',),
        ('get', 'cm/c', '-o', 'custom-columns=K:.data.k'),
        ('why', 'cm/c'),
        ('label', 'cm/c', f'k={HOSTILE}'),
    ],
    ids=['describe', 'events', 'columns', 'why', 'error'],
)
def test_formatted_text_is_escaped(program, words):
    printed = program(*words)
    assert printed.replace('\n', '').isprintable()
    assert SHOWN in printed


def test_raw_formats_stay_raw(program):
    assert program('get', 'cm/c', '-o', 'jsonpath={.data.k}') == HOSTILE
    assert json.loads(program('get', 'cm/c', '-o', 'json'))['data'] == {'k': HOSTILE}
