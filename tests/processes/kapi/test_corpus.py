"""`scripts/corpus.py`: manifests as people have them, and what is said of those that are refused."""

import subprocess
import sys
from pathlib import Path

from tests.support.paths import ROOT

GOOD = """
apiVersion: example.com/v1
kind: Basket
metadata: {name: mine}
spec: {size: 3}
---
apiVersion: v1
kind: Pod
metadata: {name: p, namespace: elsewhere}
spec: {serviceAccountName: robot, containers: [{name: c, image: busybox}]}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: robot, namespace: elsewhere}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: baskets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Basket, plural: baskets}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}}}}}
"""
BAD = """
apiVersion: v1
kind: ConfigMap
metadata: {name: typo}
dat: {a: b}
---
apiVersion: extensions/v1beta1
kind: Deployment
metadata: {name: old}
"""


def corpus(*paths: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, 'scripts/corpus.py', *map(str, paths)]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def test_definitions_and_service_accounts_are_applied_first_whatever_the_file_order(tmp_path: Path) -> None:
    (tmp_path / 'good.yaml').write_text(GOOD)
    done = corpus(tmp_path)
    assert (done.returncode, done.stdout) == (0, ''), done.stderr
    assert done.stderr.startswith('4 objects, 0 refused')


def test_each_refusal_names_file_object_and_reason(tmp_path: Path) -> None:
    (tmp_path / 'bad.yaml').write_text(BAD)
    (tmp_path / 'worse.yaml').write_text('a: [')
    done = corpus(tmp_path / 'bad.yaml', tmp_path)
    assert done.returncode == 1
    first, second, *_ = done.stdout.splitlines()
    assert first.startswith(f'{tmp_path}/worse.yaml:')
    assert second.startswith(f'{tmp_path}/bad.yaml: ConfigMap typo: 400 ')
    assert 'unknown field "dat"' in second
    assert 'Deployment old: no matches for kind "Deployment" in version "extensions/v1beta1"' in done.stdout
