"""The examples and the tutorial of release 0.2.0 pass against today's code.

The archive is `git archive 7e61afc examples/{operators,controller} kctl/examples docs/testing-your-operator.md | xz`.
It is kept in the tree, so that this test needs no history.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from scripts.imports import ROOT
from scripts.lab.localcluster import OFFLINE
from tests.support.testing.options import AS_A_USER
from tests.support.testing.snippets import write_snippets

OTHER_EXAMPLES = """
import sys

ORIGINAL = {'name': 'a', 'labels': {'example.com/replicate': 'true'}}

async def test_the_controller_and_the_manifest(cluster):
    await cluster.apply('hello/hello.yaml', {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': ORIGINAL})
    argv = [sys.executable, 'examples/controller/replicated_config.py', '--kubeconfig', cluster.kubeconfig]
    async with cluster.run(argv):
        await cluster.eventually('configmap/a', namespace='kube-public', within='5m')
    await cluster.eventually('deployments', 'Available')
"""


@pytest.mark.timeout(600)
def test_the_examples_of_the_last_release_pass_unchanged(tmp_path: Path) -> None:
    with tarfile.open(ROOT / 'tests/golden/examples-7e61afc.tar.xz') as archive:
        archive.extraction_filter = lambda member, _: member
        archive.extractall(tmp_path)
    (tmp_path / 'kctl/examples').rename(tmp_path / 'hello')
    (tmp_path / 'kctl').rmdir()
    write_snippets((tmp_path / 'docs/testing-your-operator.md').read_text(), tmp_path)
    (tmp_path / 'test_others.py').write_text(OTHER_EXAMPLES)
    env = {name: value for name, value in os.environ.items() if not name.startswith('PYTEST_')} | OFFLINE
    argv = [sys.executable, '-m', 'pytest', *AS_A_USER]
    done = subprocess.run(
        argv, cwd=tmp_path, env=env | {'PYTHONPATH': str(ROOT)}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.splitlines()[-1].startswith('31 passed'), done.stdout
