"""Searches of an operator with planted bugs that need no fault, and of its correct twin."""

import sys
from pathlib import Path

import pytest

from kubeling.finder import Options, Progress, Result, Severity, Verdict, find, replay
from tests.support.finder import CRD, write_tree
from tests.support.paths import ROOT

pytestmark = pytest.mark.timeout(400)
COMMAND = [sys.executable, str(ROOT / 'tests/support/planted_operator.py')]
FIELDS = {
    'settings': {'type': 'object', 'additionalProperties': {'type': 'string'}},
    'mode': {'type': 'string', 'enum': ['safe']},
}
PARTS = {
    'spec': {'type': 'object', 'properties': FIELDS},
    'status': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True},
}
VERSION = CRD['spec']['versions'][0] | {
    'schema': {'openAPIV3Schema': {'type': 'object', 'properties': PARTS}},
    'subresources': {'status': {}},
}
DATABASES = CRD | {
    'metadata': {'name': 'databases.example.com'},
    'spec': CRD['spec'] | {'names': {'kind': 'Database', 'plural': 'databases'}, 'versions': [VERSION]},
}
SHOP = {'apiVersion': 'example.com/v1', 'kind': 'Database', 'metadata': {'name': 'shop'}, 'spec': {}}
STEPS = ({'apply': SHOP}, {'patch': 'database/shop', 'with': {'spec': {'mode': 'safe'}}})


def options(folder: Path, *bugs: str, steps: tuple[object, ...] = ()) -> Options:
    write_tree(folder, {'deploy/a.yaml': DATABASES, 'deploy/b.yaml': SHOP, 's.yaml': {'nodes': 1, 'steps': steps}})
    return Options(
        command=[*COMMAND, *bugs],
        manifests=[folder / 'deploy'],
        scenario=folder / 's.yaml',
        faults=(),
        changes=2,
        workers=2,
        directory=folder / 'findings',
    )


def titles(result: Result) -> list[str]:
    return [finding.title for finding in result.findings if finding.severity is not Severity.NOTE]


def test_each_variation_shows_its_bug_as_soon_as_it_is_confirmed_and_can_be_replayed(tmp_path: Path) -> None:
    given = options(tmp_path, 'needs-child', 'panics', 'long-name', 'stays-degraded', 'keeps-keys')
    progress: list[Progress] = []
    result = find(given, progress.append)
    assert len(titles(result)) == 5, titles(result)
    held, panic, name, stale, degraded = result.findings[:5]
    assert 'the finalizer example.com/farewell stays' in held.title
    assert [trial.step for trial in held.trials] == [
        'delete database/shop in the foreground',
        'delete the namespace of database/shop',
    ]
    assert 'by the garbage collector' in [entry.detail for entry in held.faulted]
    assert 'the operator panics at planted_operator.py:' in panic.title
    assert panic.log[-1] == "KeyError: 'copies'"
    assert '253 characters' in name.title
    assert degraded.title.endswith('status.conditions[Degraded].status of databases/shop stays True')
    assert len(degraded.trials) == 2  # the pod is deleted, or unready
    assert stale.title == (
        'after "add the key kubeling to spec.settings in database/shop" is undone, '
        'data.kubeling of configmaps/shop is kubeling instead of unset'
    )
    first = next(report for report in progress if name.id in [finding.id for finding in report.findings])
    assert first.phase == 'variations'
    assert titles(replay(panic.id, given.command, given.directory)) == [panic.title]


def test_the_correct_twin_passes_all_variations(tmp_path: Path) -> None:
    result = find(options(tmp_path))
    assert (result.verdict, result.findings) == (Verdict.PASSED, ())
    assert [trial.outcome for trial in result.variations] == ['passed', 'declined', *['passed'] * 6, *['not tried'] * 2]
    assert 'delete a pod of database/shop' in result.steps


@pytest.mark.parametrize(
    ('bug', 'title'),
    [
        ('refused', 'the API server refuses to create statefulsets/shop: spec.template.spec.containers[0].name'),
        ('behind', 'observedGeneration of databases/shop stays behind its generation'),
        ('unstartable', 'the pods of statefulsets/shop can never start: error looking up service account'),
    ],
)
def test_an_operator_that_is_broken_without_any_fault_does_not_pass(tmp_path: Path, bug: str, title: str) -> None:
    result = find(options(tmp_path, bug, steps=STEPS))
    assert [found[: len(title)] for found in titles(result)] == [title]
