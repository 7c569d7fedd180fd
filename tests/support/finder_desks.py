"""Searches of the operator in `desk_operator.py`, for tests of the bug finder."""

import sys
from pathlib import Path

import pytest

from kcore.meta.objects import Obj
from kubeling.finder import FaultKind, Options, Progress, Result, find, varying
from kubeling.finder.inputs.variations import Planned, plan_variations
from tests.support.finder import CRD, deployment, write_tree
from tests.support.paths import ROOT

COMMAND = [sys.executable, str(ROOT / 'tests/support/desk_operator.py')]
RBAC = 'rbac.authorization.k8s.io'
LAMP = 'set spec.lamp to true in desk/oak'


def definition(kind: str, scope: str, **fields: Obj) -> Obj:
    parts = {
        'spec': {'type': 'object', 'properties': fields},
        'status': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True},
    }
    schema = {'openAPIV3Schema': {'type': 'object', 'properties': parts}}
    version = CRD['spec']['versions'][0] | {'schema': schema, 'subresources': {'status': {}}}
    plural = f'{kind.lower()}s'
    spec = CRD['spec'] | {'names': {'kind': kind, 'plural': plural}, 'scope': scope, 'versions': [version]}
    return CRD | {'metadata': {'name': f'{plural}.example.com'}, 'spec': spec}


def sample(kind: str, name: str, **spec: object) -> Obj:
    return {'apiVersion': 'example.com/v1', 'kind': kind, 'metadata': {'name': name}, 'spec': spec}


def installation(groups: tuple[str, ...]) -> dict[str, object]:
    rbac = {'apiVersion': f'{RBAC}/v1', 'metadata': {'name': 'desks'}}
    drawer = {'type': 'array', 'items': {'type': 'string'}}
    return {
        'desks.yaml': definition(
            'Desk', 'Namespaced', plan={'type': 'string'}, lamp={'type': 'boolean'}, drawer=drawer
        ),
        'plans.yaml': definition('Plan', 'Cluster'),
        'operator.yaml': deployment('operator'),
        'role.yaml': rbac
        | {'kind': 'ClusterRole', 'rules': [{'apiGroups': groups, 'resources': ['*'], 'verbs': ['*']}]},
        'binding.yaml': rbac
        | {
            'kind': 'ClusterRoleBinding',
            'roleRef': {'apiGroup': RBAC, 'kind': 'ClusterRole', 'name': 'desks'},
            'subjects': [{'kind': 'ServiceAccount', 'name': 'default', 'namespace': 'default'}],
        },
    }


class Search:
    """A search, by default without faults. The Desk's file comes before that of its Plan."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.progress: list[Progress] = []
        self.files = installation(('', 'apps', 'batch', 'example.com')) | {
            'a-desk.yaml': sample('Desk', 'oak', plan='standard'),
            'b-plan.yaml': sample('Plan', 'standard'),
        }
        self.faults: tuple[FaultKind, ...] = ()
        self.pods: dict[str, str] = {}
        self._monkeypatch = monkeypatch

    def __call__(self, *habits: str, only: str) -> Result:
        """To save time, make only the variations that have a text in their titles."""

        def plan(*arguments, **options) -> Planned:
            return Planned([one for one in plan_variations(*arguments, **options).variations if only in one.title], [])

        self._monkeypatch.setattr(varying, 'plan_variations', plan)
        write_tree(self.folder, {f'deploy/{name}': content for name, content in self.files.items()})
        options = Options(
            command=[*COMMAND, *habits],
            manifests=[self.folder / 'deploy'],
            scenario=write_tree(self.folder, {'small.yaml': {'nodes': 1}}) / 'small.yaml',
            faults=self.faults,
            pods=self.pods,
            workers=1,
            directory=self.folder / 'findings',
        )
        return find(options, self.progress.append)


def titles(result: Result) -> list[str]:
    return [f'{finding.severity}: {finding.title}' for finding in result.findings]


def outcomes(result: Result) -> list[str]:
    return [trial.outcome for trial in result.variations if trial.outcome != 'not tried']
