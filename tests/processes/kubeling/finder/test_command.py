"""`kctl test-operator` on the example operator with planted bugs."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.localcluster import OFFLINE
from tests.support.paths import ROOT

pytestmark = pytest.mark.timeout(400)
LIFE = """
steps:
  - apply: deploy/sample.yaml
  - delete: database/shop
  - apply: deploy/sample.yaml
"""
SEARCH = ('-f', 'deploy', '--scenario', 'life.yaml', '--faults', 'crash,past', '--workers', '2')


@pytest.fixture
def project(tmp_path) -> Path:
    folder = shutil.copytree(ROOT / 'examples/operators/planted-bugs', tmp_path / 'project')
    (folder / 'life.yaml').write_text(LIFE)
    return folder


def kctl(project: Path, *words: str, code: int) -> str:
    argv = [sys.executable, '-m', 'kctl', 'test-operator', *words]
    env = {**os.environ, **OFFLINE, 'PYTHONPATH': str(ROOT)}
    done = subprocess.run(argv, cwd=project, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def edit(path: Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def test_each_planted_bug_is_found_and_a_replay_shows_it_until_it_is_mended(project):
    report = kctl(project, *SEARCH, '--junit', 'junit.xml', '--', sys.executable, 'buggy.py', code=2)
    found = re.findall(r'^\d\. (.*)\n +Fault: +(.*)', report, re.MULTILINE)
    expected = [
        (r'lost data.*shop-data', 'stale view'),
        (r'secrets/shop-app is missing', 'a crash after create secrets/shop-admin'),
        (r'leak.*shop-data', 'a crash after patch databases'),
    ]
    assert len(found) == len(expected), report
    for (heading, fault), (effect, cause) in zip(found, expected, strict=True):
        assert re.search(effect, heading), report
        assert cause in fault, report
    assert 'failures="3"' in (project / 'junit.xml').read_text()
    assert found[0][0] in (project / '.kubeling-findings/report.html').read_text()

    replay = shlex.split(re.findall(r'Replay: +kctl test-operator (.*)', report)[0])
    assert found[0][0] in kctl(project, *replay, code=2)
    assert 'did not show again' in kctl(project, *replay[:-1], 'mended.py', code=0)


def test_the_mended_operator_passes_the_same_faults(project):
    report = kctl(project, *SEARCH, '--', sys.executable, 'mended.py', code=0)
    assert re.search(r'crash +[1-9]\d* +0 +0\npast +[1-9]\d* +0 +0\n', report), report
    assert 'Passed: no finding.' in report


def test_a_status_that_changes_in_every_pass_is_a_hot_loop(project):
    edit(project / 'mended.py', "'Ready'", "database['metadata']['resourceVersion']")
    assert '1. [hot loop]' in kctl(project, *SEARCH, '--', sys.executable, 'mended.py', code=2)


def test_an_operator_without_a_right_that_it_needs_does_not_pass(project):
    (project / 'life.yaml').write_text('steps: [{apply: deploy/sample.yaml}]')
    edit(project / 'deploy/operator.yaml', 'databases, databases/status', 'databases')
    report = kctl(
        project,
        '-f',
        'deploy',
        '--scenario',
        'life.yaml',
        '--faults',
        'pod-timing',
        '--',
        sys.executable,
        'mended.py',
        code=3,
    )
    assert 'Not tested: the operator lacks a right.' in report
    assert 'may not patch databases' in report
