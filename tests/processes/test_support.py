"""The suite's own plugins: needs skip or fail a test, and a leak fails the test that made it."""

import os
import re
import socket
import socketserver
import subprocess
import sys

import pytest

from tests.support.paths import ROOT
from tests.support.servers import serving

NEEDY = """
import pytest
from tests.support.needs import NEEDS, Need, debian

NEEDS['absent'] = debian('absent-server', 'no-such-program')
NEEDS['refused'] = Need(lambda: False, 'boot another kernel')

def test_plain(): pass

@pytest.mark.needs('absent')
def test_program(): pass

@pytest.mark.needs('refused')
def test_kernel(): pass
"""
LEAKY = """
import gc, socket, pytest

gc.disable()

def cycle():
    held = [socket.socket()]
    held.append(held)
    return held

@pytest.fixture
def unclosed():
    return cycle()

def test_body():
    cycle()

def test_fixture(unclosed): pass

def test_aged(unclosed):
    gc.collect(1)

def test_innocent():
    gc.collect()
"""
LEAKY_LATER = """
kept = []

def test_keeps():
    kept.append(cycle())

def test_drops_beside_many_survivors():
    kept[0] = [[] for _ in range(30_000)]
    gc.collect(1)  # only a test with old objects ends with a freeze

def test_keeps_again():
    kept.append(cycle())

def test_drops():
    kept.pop()

def test_last(): pass
"""
HANGING = """
import asyncio, pytest

@pytest.mark.timeout(1, func_only=True)
async def test_hangs():
    await asyncio.sleep(60)

async def test_next(): pass
"""


@pytest.fixture
def run(tmp_path):
    def outcomes(text, *flags, **settings):
        (tmp_path / 'test_it.py').write_text(text)
        plugins = ('-p', 'tests.support.skipping', '-p', 'tests.support.garbage')
        env = {'PATH': os.defpath, 'PYTHONPATH': str(ROOT), 'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1', **settings}
        argv = [sys.executable, '-m', 'pytest', *plugins, '-v', '-W', 'error', *flags]
        done = subprocess.run(argv, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
        return dict(re.findall(r'^test_it.py::test_(\w+) (\w+)', done.stdout, re.MULTILINE)), done.stdout + done.stderr

    return outcomes


def test_a_run_lists_each_unmet_need_with_its_remedy(run):
    outcomes, text = run(NEEDY)
    assert outcomes == {'plain': 'PASSED', 'program': 'SKIPPED', 'kernel': 'SKIPPED'}
    assert '1  needs absent: sudo apt-get install absent-server\n    1  needs refused: boot another kernel' in text


def test_in_ci_a_missing_program_fails_and_a_refusal_of_the_kernel_skips(run):
    outcomes, _ = run(NEEDY, CI='true')
    assert (outcomes['program'], outcomes['kernel']) == ('ERROR', 'SKIPPED')


def test_an_unknown_need_is_an_error(run):
    _, text = run(NEEDY.replace("needs('absent')", "needs('absnet')"))
    assert "needs 'absnet', which tests/support/needs.py does not list" in text


def test_a_leak_fails_the_test_that_made_it_and_no_later_one(run):
    outcomes, text = run(LEAKY)
    assert outcomes == {'body': 'ERROR', 'fixture': 'ERROR', 'aged': 'ERROR', 'innocent': 'PASSED'}
    assert 'unclosed <socket.socket' in text


def test_a_leak_of_an_earlier_tests_object_is_found_before_it_is_frozen_or_its_file_ends(run):
    outcomes, _ = run(LEAKY + LEAKY_LATER, '-k', 'keeps or drops or last')
    assert [name for name, outcome in outcomes.items() if outcome != 'PASSED'] == [
        'drops_beside_many_survivors',
        'last',
    ]


def test_a_test_that_hangs_on_uvloop_is_ended_by_its_timeout(run):
    plugins = ('-ppytest_asyncio.plugin', '-ppytest_timeout', '-ptests.support.loops')
    outcomes, text = run(HANGING, *plugins, '--asyncio-mode=auto', '-oasyncio_default_fixture_loop_scope=function')
    assert outcomes == {'hangs': 'FAILED', 'next': 'PASSED'}, text
    assert 'Timeout (>1.0s)' in text


def test_a_failed_test_shows_the_end_of_its_logs(run):
    text = "def test_it(tmp_path):\n    (tmp_path / 'a.log').write_text(str(6 * 7) + ' is wrong')\n    assert 0"
    assert re.search(r'end of a\.log -+\n42 is wrong', run(text, '-p', 'tests.support.logs')[1])


def test_an_error_in_a_test_s_server_fails_the_test_unless_its_client_hung_up():
    class Failing(socketserver.StreamRequestHandler):
        def handle(self):
            raise KeyError if self.rfile.read(1) == b'k' else BrokenPipeError

    with pytest.RaisesGroup(KeyError), serving(socketserver.TCPServer(('127.0.0.1', 0), Failing)) as server:
        for word in (b'k', b'p'):
            with socket.create_connection(server.server_address) as client:
                client.sendall(word)
                assert client.recv(1) == b''
