"""Searches of an operator with workloads: pods that cannot start, claims that are in use, and a CronJob."""

from pathlib import Path

import pytest

from kubeling.finder import FaultKind, Verdict, replay
from tests.support.finder import deployment
from tests.support.finder_desks import COMMAND, LAMP, Search, outcomes, sample, titles

pytestmark = pytest.mark.timeout(400)
STALE_KEY = f'wrong state: after "{LAMP}" is undone, data.lamp of configmaps/oak is on instead of unset'
NO_CLASS = 'its StorageClass "fast-disk" does not exist'
LOST_CLAIM = 'persistentvolumeclaims/data-oak-0 is deleted, although statefulsets/oak still uses it'


@pytest.fixture
def search(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Search:
    return Search(tmp_path, monkeypatch)


def test_a_missing_storage_class_is_named_and_hides_no_bug(search: Search) -> None:
    result = search('database', 'fast-disk', 'keeps-key', only=LAMP)
    assert titles(result) == [STALE_KEY]
    assert result.verdict == Verdict.INCOMPLETE
    assert result.reason.startswith('pods/oak-0 does not become ready.')
    assert NO_CLASS in result.reason
    first = next(report for report in search.progress if report.warnings)
    assert (first.done, first.warnings) == (0, (result.reason,))


def test_an_operator_that_waits_for_such_a_pod_passes_only_with_the_class(search: Search) -> None:
    result = search('database', 'fast-disk', 'waits', only=LAMP)
    assert (result.verdict, titles(result), outcomes(result)) == (Verdict.INCOMPLETE, [], ['not compared'])
    assert result.variations[0].blocker == result.reason
    assert NO_CLASS in result.reason
    assert '"provisioner: local.kubeling.dev"' in result.reason

    kind = {'apiVersion': 'storage.k8s.io/v1', 'kind': 'StorageClass'}
    search.files['class.yaml'] = kind | {'metadata': {'name': 'fast-disk'}, 'provisioner': 'local.kubeling.dev'}
    result = search('database', 'fast-disk', 'waits', only=LAMP)
    assert (result.verdict, titles(result), outcomes(result)) == (Verdict.PASSED, [], ['passed'])


def test_pods_that_the_user_has_made_unready_block_nothing(search: Search) -> None:
    search.pods = {'ready': 'false'}
    search.faults = (FaultKind.POD_TIMING,)
    result = search('database', 'waits', only=LAMP)
    assert (result.verdict, titles(result), outcomes(result)) == (Verdict.PASSED, [], ['not compared'])


def test_a_pod_of_the_manifests_that_cannot_start_hides_no_bug(search: Search) -> None:
    other = deployment('exporter')
    other['spec']['template']['spec']['containers'][0]['envFrom'] = [{'secretRef': {'name': 'token'}}]
    search.files['other.yaml'] = other
    result = search('keeps-key', only=LAMP)
    assert (result.verdict, titles(result)) == (Verdict.FINDINGS, [STALE_KEY])
    assert 'needs the Secret "token"' in ' '.join(result.remarks)


def test_a_variation_that_deletes_a_live_claim_loses_data_until_the_operator_is_mended(search: Search) -> None:
    result = search('database', 'wipes', only=LAMP)
    assert titles(result) == [f'lost data: after "{LAMP}", {LOST_CLAIM}']
    folder = search.folder / 'findings'
    assert titles(replay(result.findings[0].id, [*COMMAND, 'database', 'wipes'], folder)) == titles(result)
    assert replay(result.findings[0].id, [*COMMAND, 'database'], folder).verdict == Verdict.PASSED


def test_a_default_step_that_deletes_a_live_claim_loses_data(search: Search) -> None:
    search.files['a-desk.yaml'] = sample('Desk', 'oak', plan='standard', lamp=False)
    result = search('database', 'wipes', only='no variation')
    assert f'lost data: {LOST_CLAIM}' in titles(result)


def test_the_jobs_of_cron_jobs_are_no_race_of_the_operator(search: Search) -> None:
    search.files |= {f'{name}.yaml': sample('Desk', name, plan='standard') for name in ('side', 'back')}
    search.faults = (FaultKind.REST,)
    result = search('backup', only='no variation')
    assert [remark for remark in result.remarks if 'race' in remark] == []
    assert (result.verdict, titles(result)) == (Verdict.PASSED, [])
