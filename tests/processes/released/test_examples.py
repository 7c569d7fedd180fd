"""The examples and the tutorial of the last release pass against today's code."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.localcluster import OFFLINE
from tests.support.paths import ROOT
from tests.support.releases import LAST, check_out
from tests.support.testing.options import AS_A_USER
from tests.support.testing.snippets import write_snippets

FEWEST_TESTS = 31
OTHER_EXAMPLES = """
import sys

ORIGINAL = {'name': 'a', 'labels': {'example.com/replicate': 'true'}}

async def test_the_controller_and_the_manifest(cluster):
    await cluster.apply('hello.yaml', {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': ORIGINAL})
    argv = [sys.executable, 'examples/controller/replicated_config.py', '--kubeconfig', cluster.kubeconfig]
    async with cluster.run(argv):
        await cluster.eventually('configmap/a', namespace='kube-public', within='5m')
    await cluster.eventually('deployments', 'Available')
"""


@pytest.mark.timeout(600)
@pytest.mark.needs('history')
@pytest.mark.repetition  # CI runs today's examples and tutorial
def test_the_examples_of_the_last_release_pass_unchanged(tmp_path: Path, tmp_path_factory) -> None:
    check_out(LAST, tmp_path, 'examples/operators', 'examples/controller')
    # The manifest lies in a package, whose folder would hide today's package from the tests.
    aside = tmp_path_factory.mktemp('released')
    check_out(LAST, aside, '*/hello.yaml', '*/testing-your-operator.md')
    shutil.copy(aside / 'examples/hello.yaml', tmp_path)
    [tutorial] = aside.rglob('*.md')
    write_snippets(tutorial.read_text(), tmp_path)
    (tmp_path / 'test_others.py').write_text(OTHER_EXAMPLES)
    env = {name: value for name, value in os.environ.items() if not name.startswith('PYTEST_')} | OFFLINE
    argv = [sys.executable, '-m', 'pytest', *AS_A_USER]
    done = subprocess.run(
        argv, cwd=tmp_path, env=env | {'PYTHONPATH': str(ROOT)}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    summary = done.stdout.splitlines()[-1]
    assert 'skipped' not in summary
    assert int(summary.partition(' passed')[0]) >= FEWEST_TESTS, done.stdout
