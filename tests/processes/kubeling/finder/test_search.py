"""Searches from Python, on small operators that use the client of the example."""

import os
import signal
import sys
import textwrap
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from kcore.meta.objects import name_of
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.finder import FaultKind, Options, Progress, Verdict, find
from kubeling.finder.inputs.manifests import read_project
from kubeling.finder.model import Installation, Setup
from kubeling.finder.running.cluster import FinderCluster
from kubeling.finder.running.recorder import Recorder
from kubeling.finder.running.workers import Failure, Workers
from kubeling.testing import UsageError, run
from tests.support.finder import CRD, SITE, deployment, write_tree
from tests.support.paths import ROOT

EXAMPLE = ROOT / 'examples/operators/planted-bugs'
OPERATOR = """
import asyncio, os, socket, sys
sys.path.insert(0, {example!r})
import kube
kube.WATCHED = ('databases', 'pods')
POD = {{'metadata': {{'name': 'db'}}, 'spec': {{'containers': [{{'name': 'db', 'image': 'db'}}]}}}}
async def reconcile(api, database):
{body}
asyncio.run(kube.run(reconcile))
"""
CREATE = {'apply': str(EXAMPLE / 'deploy/sample.yaml')}


def options(folder: Path, body: str, *steps: object, faults: tuple[FaultKind, ...] = ()) -> Options:
    tree = {
        'main.py': OPERATOR.format(example=str(EXAMPLE), body=textwrap.indent(textwrap.dedent(body), '    ')),
        'operator.yaml': (EXAMPLE / 'deploy/operator.yaml').read_text().replace('[configmaps,', '[pods, configmaps,'),
        'scenario.yaml': {'nodes': 1, 'steps': steps},
    }
    write_tree(folder, tree)
    return Options(
        command=[sys.executable, str(folder / 'main.py')],
        manifests=[folder / 'operator.yaml', EXAMPLE / 'deploy/sample.yaml'],
        scenario=folder / 'scenario.yaml',
        faults=faults,
        workers=2,
        directory=folder / 'findings',
    )


def test_a_lost_answer_a_restart_and_slow_pods_each_show_their_own_bug(tmp_path: Path) -> None:
    body = """
    if 'done' in vars(api):
        return
    POD['spec']['restartPolicy'] = 'Never'
    if await api.create('pods', POD):
        await asyncio.sleep(20)
        await api.patch('databases/shop/status', {'status': {'phase': (await api.get('pods/db'))['status']['phase']}})
    elif database.get('status'):
        print('it is there already')
        os._exit(7)
    api.done = True
    """
    kinds = FaultKind.LOST_ANSWER, FaultKind.REST, FaultKind.POD_TIMING, FaultKind.LAG
    result = find(options(tmp_path, body, CREATE, faults=kinds))
    assert {finding.title: finding.trials[0].kind for finding in result.findings} == {
        'status.phase of databases/shop is unset instead of Succeeded': FaultKind.LOST_ANSWER,
        'status.phase of databases/shop is Pending instead of Succeeded': FaultKind.POD_TIMING,
        'the operator exits with code 7': FaultKind.REST,
    }
    assert result.findings[0].log[-1] == 'it is there already'
    assert [trial.outcome for trial in result.trials if trial.kind is FaultKind.LAG] == ['passed', 'passed']


@pytest.mark.parametrize(
    ('is_collected', 'creations', 'is_loop'), [(True, 60, False), (True, 110, True), (False, 60, True)]
)
def test_a_stale_view_excuses_only_a_loop_with_the_garbage_collector_that_ends_with_it(
    is_collected: bool, creations: int, is_loop: bool
) -> None:
    owner = {'apiVersion': 'v1', 'kind': 'Secret', 'name': 'deleted', 'uid': 'gone'}
    metadata = {'name': 'child', 'ownerReferences': [owner] if is_collected else []}

    async def is_cut() -> bool:
        async with FinderCluster(nodes=1) as cluster:
            recorder = Recorder(cluster, {})
            recorder.end_stale_view = [False, True].pop
            for _ in range(creations):
                await cluster.apply({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': metadata})
                if not is_collected:
                    await cluster.delete('configmap/child')
                await cluster.clock.advance('2s')
                recorder.read()
            return recorder.is_cut.is_set()

    assert run(is_cut()) == is_loop


def test_a_finalizer_that_stays_and_an_unmet_assertion_need_no_fault(tmp_path: Path) -> None:
    body = "await api.patch('databases/shop', {'metadata': {'finalizers': ['example.com/keep']}})"
    expecting = CREATE | {'expect': {'database/shop': ['exists', 'Ready']}}
    result = find(options(tmp_path, body, expecting, {'delete': 'database/shop'}))
    assert [finding.title for finding in result.findings] == [
        'databases/shop is deleted, but the finalizer example.com/keep stays',
        'database/shop does not meet Ready',
    ]


def test_an_operator_that_needs_its_application_is_tried_with_unready_pods_and_does_not_pass(tmp_path: Path) -> None:
    body = """
    await api.create('pods', POD)
    status = (await api.get('pods/db'))['status']
    if any(container['ready'] for container in status.get('containerStatuses', ())):
        socket.create_connection((status['podIP'], 5432))
    """
    result = find(replace(options(tmp_path, body, CREATE), undisturbed=1))
    assert result.verdict == Verdict.STUCK_ON_APPLICATION, result
    assert '--pods ready=false' in result.reason
    assert [trial.outcome for trial in result.trials] == ['passed']


def test_a_program_that_exits_at_once_does_not_run(tmp_path: Path) -> None:
    result = find(replace(options(tmp_path, 'pass'), command=['sh', '-c', 'echo no such flag; exit 2']))
    assert result.verdict == Verdict.DOES_NOT_RUN, result
    assert 'no such flag' in result.reason


def test_the_budget_ends_a_first_run_that_hangs(tmp_path: Path) -> None:
    result = find(replace(options(tmp_path, 'pass'), command=['sh', '-c', 'while :; do :; done'], budget_s=2))
    assert result.verdict == Verdict.INCOMPLETE, result
    assert 'no fault was tried' in result.reason


def test_a_terminated_search_reports_its_trials_so_far_and_leaves_no_process(tmp_path: Path) -> None:
    before = set(psutil.Process().children(recursive=True))
    started: set[psutil.Process] = set()

    def terminate(progress: Progress) -> None:
        if progress.phase == 'variations' and progress.done:
            started.update(set(psutil.Process().children(recursive=True)) - before)
            signal.raise_signal(signal.SIGTERM)

    body = """
    owner = {'apiVersion': 'example.com/v1', 'kind': 'Database', 'name': 'shop', 'uid': database['metadata']['uid']}
    await api.create('configmaps', {'metadata': {'name': 'unwatched', 'ownerReferences': [owner]}})
    """
    result = find(options(tmp_path, body, faults=tuple(FaultKind)), terminate)
    assert result.steps == ('create database/shop', 'delete database/shop', 'create database/shop again')
    assert (result.verdict, result.interrupted) == (Verdict.INCOMPLETE, True)
    assert sorted(trial.outcome for trial in result.variations[:2]) == ['not tried', 'passed']
    assert 'restores nothing after "delete one of the configmaps' in ' '.join(result.remarks)
    assert started
    assert wait_for_exit(started, 0) == []


def test_an_object_that_server_side_apply_refuses_is_installed_only_as_by_helm_3() -> None:
    operator = deployment('web')
    operator['spec']['template']['spec']['containers'][0] |= {'env': [{'name': 'A'}, {'name': 'A'}], 'colour': 'red'}

    async def install(*of_helm_3: object) -> list[str]:
        installation = Installation((operator,), 'default', None, of_helm_3)
        async with FinderCluster(nodes=0) as cluster:
            remarks = await cluster.install(Setup(command=(), installation=installation, namespace='default', pods={}))
            await cluster.get('deployment/web')
            return remarks

    [remark] = run(install(operator))
    assert 'web, but Helm 4 would not' in remark
    with pytest.raises(UsageError, match='cannot be installed'):
        run(install())


def test_pods_start_although_no_node_has_the_handler_of_their_runtime_class() -> None:
    wasm = {'apiVersion': 'node.k8s.io/v1', 'kind': 'RuntimeClass', 'metadata': {'name': 'wasm'}, 'handler': 'spin'}
    setup = Setup(command=(), installation=Installation((wasm,), 'default', None), namespace='default', pods={})
    child = deployment('web')
    child['spec']['template']['spec']['runtimeClassName'] = 'wasm'

    async def phases() -> list[str]:
        async with FinderCluster(nodes=1) as cluster:
            await cluster.install(setup)
            await cluster.apply(child)
            await cluster.clock.advance('10s')
            return [pod['status']['phase'] for pod in cluster.stored('pods')]

    assert run(phases()) == ['Running']


def test_a_worker_that_is_killed_costs_only_its_job() -> None:
    def work(number: int) -> int:
        if number == 2:
            os.kill(os.getpid(), signal.SIGKILL)
        return -number

    with Workers(work, 1) as workers:
        results = dict(workers.results([1, 2, 3], lambda: False))
    assert results == {1: -1, 2: Failure('the process of the run was killed'), 3: -3}


@pytest.mark.needs('kubectl')
def test_of_kubebuilders_tree_the_default_overlay_and_the_samples_are_read(tmp_path: Path) -> None:
    patch = {'path': 'patch.yaml', 'target': {'kind': 'Deployment'}}
    default = {'namespace': 'sites', 'namePrefix': 'my-', 'resources': ['../manager'], 'patches': [patch]}
    tree = {
        'default/kustomization.yaml': default,
        'default/patch.yaml': [{'op': 'add', 'path': '/spec/replicas', 'value': 2}],
        'manager/kustomization.yaml': {'resources': ['crd.yaml', 'manager.yaml']},
        'manager/crd.yaml': CRD,
        'manager/manager.yaml': deployment('manager'),
        'prometheus/kustomization.yaml': {'resources': ['absent.yaml']},
        'samples/kustomization.yaml': {'resources': ['site.yaml']},
        'samples/site.yaml': SITE,
    }
    project = read_project(Options(command=['true'], manifests=[write_tree(tmp_path, tree)]))
    workload = project.installation.workload or {}
    assert (project.installation.namespace, name_of(workload), workload['spec']['replicas']) == (
        'sites',
        'my-manager',
        2,
    )
    assert project.samples == (SITE,)
