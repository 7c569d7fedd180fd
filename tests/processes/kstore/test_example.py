"""The store's tutorial and examples, as a user runs them."""

import re
import subprocess
import sys

import pytest

from tests.support.manual.pages import DOCS, blocks
from tests.support.paths import ROOT

FAILOVER = ROOT / 'examples/store/leader_failover.py'
TUTORIAL = (DOCS / 'start/first-store.md').read_text()
*TOUR, TEST_OF_ETCDCTL = blocks(TUTORIAL, 'python')
PYTEST = ('-m', 'pytest', '--disable-plugin-autoload', '-p', 'kubeling', '-p', 'no:cacheprovider')


def python(*arguments, cwd):
    return subprocess.run([sys.executable, *arguments], cwd=cwd, capture_output=True, text=True, check=False)


def test_the_tutorial_prints_what_its_page_shows_and_nothing_else(tmp_path):
    (tmp_path / 'tour.py').write_text('\n'.join(TOUR))
    done = python('tour.py', cwd=tmp_path)
    assert (
        done.returncode,
        done.stderr.replace('Matplotlib is building the font cache; this may take a moment.\n', ''),
    ) == (0, '')
    [shown] = blocks(TUTORIAL, 'console')
    assert re.fullmatch(re.escape(shown.removeprefix('$ python tour.py\n')).replace('…', r'\d+'), done.stdout)
    assert (tmp_path / 'tour.png').read_bytes().startswith(b'\x89PNG')


@pytest.mark.needs('etcd')
def test_the_tutorials_test_of_etcdctl_passes(tmp_path):
    (tmp_path / 'test_etcdctl.py').write_text(TEST_OF_ETCDCTL)
    done = python(*PYTEST, cwd=tmp_path)
    assert ' 1 passed' in done.stdout, done.stdout + done.stderr


def test_the_tests_of_the_lock_for_etcd_pass(tmp_path):
    for file in ROOT.glob('examples/store/*etcd_lock.py'):
        (tmp_path / file.name).write_text(file.read_text())
    done = python(*PYTEST, cwd=tmp_path)
    assert ' 4 passed' in done.stdout, done.stdout + done.stderr


def test_the_fixture_serves_an_async_test_without_another_plugin_and_takes_arguments(tmp_path):
    (tmp_path / 'test_async.py').write_text(
        'import pytest\n'
        "@pytest.mark.parametrize('local_store', [{'members': 1}], indirect=True)\n"
        'async def test_it(local_store):\n'
        "    assert (local_store.members, await local_store.leader()) == 'the test has run'\n"
    )
    assert "assert ((1,), 1) == 'the test has run'" in python(*PYTEST, cwd=tmp_path).stdout


def test_the_watch_and_the_lease_of_the_example_outlive_the_leader(tmp_path):
    done = python(FAILOVER, cwd=tmp_path)
    assert (done.returncode, done.stderr) == (0, '')
    killed, successor = re.findall(r'member ([123])', done.stdout)
    assert successor != killed
    events = re.findall(r'watch: revision \d+, (.*)', done.stdout)
    assert events == ['put /lock', 'put /before', 'put /after', 'delete /lock']
    assert set(re.findall(r'^from (k[\w.]+)', FAILOVER.read_text(), re.MULTILINE)) == {'kubeling.store'}


def test_the_example_fails_if_its_lease_is_lost(tmp_path):
    program = (
        'import runpy, sys, kubeling.store\n'
        'async def revoke(self, lease):\n'
        '    await self.lease_revoke(lease)\n'
        'kubeling.store.StoreClient.lease_keepalive = revoke\n'
        "runpy.run_path(sys.argv[1], run_name='__main__')\n"
    )
    done = python('-c', program, FAILOVER, cwd=tmp_path)
    assert (done.returncode, done.stderr) == (1, 'the lease was lost\n')
