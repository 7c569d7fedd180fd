"""The environment that a guarded child gives to its own programs. No program is started."""

import _posixsubprocess
import os
import subprocess
import sys
from contextlib import suppress
from functools import partial
from types import FunctionType, SimpleNamespace

import pytest

from kubeling.guard import child
from kubeling.guard.children import take_refusals
from kubeling.guard.discovery import find_own_cluster
from kubeling.guard.own import ALLOW_VARIABLE, GUARD_VARIABLE
from kubeling.guard.variables import with_guard
from tests.support.testing.own_cluster import write_kubeconfig

IN_POD = {'KUBERNETES_SERVICE_HOST': 'pod.invalid', 'KUBERNETES_SERVICE_PORT': '443'}
IN_OTHER_POD = IN_POD | {'KUBERNETES_SERVICE_HOST': 'other.invalid'}
STARTERS = {
    os: ('execv', 'execve', 'posix_spawn', 'posix_spawnp', 'system'),
    subprocess: ('_fork_exec',),
    _posixsubprocess: ('fork_exec',),
}


@pytest.fixture
def guarded(tmp_path, monkeypatch):
    """Installs the guard of a child for one test, over functions that only note the environment of a program."""
    write_kubeconfig(tmp_path / '.kube/config', 'https://work.invalid')
    write_kubeconfig(tmp_path / 'test', 'https://test.invalid')
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('HOME', str(tmp_path))
    own = find_own_cluster({'HOME': str(tmp_path), **IN_POD})._replace(report=str(tmp_path / 'refused'))
    monkeypatch.setenv(GUARD_VARIABLE, own.to_json())
    monkeypatch.delenv(ALLOW_VARIABLE, raising=False)
    started, hooks = [], []
    for module, names in STARTERS.items():
        for name in names:
            monkeypatch.setattr(module, name, lambda _path, _argv, environment: started.append(environment))

    def install(kubeconfig='test'):
        monkeypatch.setenv('KUBECONFIG', kubeconfig)
        with monkeypatch.context() as patch:
            patch.setattr(sys, 'addaudithook', hooks.append)  # a real one could not be removed
            child.install()
        return SimpleNamespace(own=own, started=started, audit=hooks[0])

    return install


def call_from(module: str, function) -> None:
    FunctionType((lambda call: call()).__code__, {'__name__': module})(function)


@pytest.mark.parametrize('start', ['execve', 'posix_spawn', 'posix_spawnp'])
@pytest.mark.parametrize(
    ('given', 'passed'),
    [
        ({'A': '1'}, {'A': '1', 'KUBECONFIG': 'test'}),
        ({'A': '1', 'KUBECONFIG': '.kube/config'}, {'A': '1', 'KUBECONFIG': 'test'}),
        ({'A': '1', 'KUBECONFIG': 'mine', **IN_POD}, {'A': '1', 'KUBECONFIG': 'test'}),
        ({'A': '1', 'KUBECONFIG': 'mine'}, {'A': '1', 'KUBECONFIG': 'mine'}),
        ({'KUBECONFIG': 'mine', **IN_OTHER_POD}, {'KUBECONFIG': 'mine', **IN_OTHER_POD}),
    ],
)
def test_a_program_gets_the_guard_and_loses_only_the_variables_that_select_the_cluster(guarded, start, given, passed):
    guard = guarded()
    getattr(os, start)('program', ['program'], given)
    assert guard.started == [with_guard(passed, guard.own)]


def test_a_program_is_refused_if_the_childs_kubeconfig_selects_the_cluster_too(guarded):
    guard = guarded('.kube/config')
    with pytest.raises(RuntimeError, match='Kubeling refused a process with the default kubeconfig'):
        os.posix_spawn('program', ['program'], {})
    assert guard.started == []
    [refusal] = take_refusals(guard.own.report)
    assert refusal.startswith('a process with the default kubeconfig, by the process ')


@pytest.mark.parametrize(
    ('caller', 'is_of_pod'),
    [
        ('knode.runtime.shim', True),
        ('kubeling.lockstep.monitor', True),
        ('kubeling.testing.commands', False),
        ('knodes.main', False),
        ('__main__', False),
    ],
)
def test_only_the_program_of_a_pod_keeps_its_environment(guarded, caller, is_of_pod):
    guard = guarded()
    call_from(caller, partial(os.execve, 'program', ['program'], {'A': '1'}))
    assert guard.started == [{'A': '1'} if is_of_pod else with_guard({'A': '1', 'KUBECONFIG': 'test'}, guard.own)]


@pytest.mark.parametrize(
    ('caller', 'event', 'has_guard', 'kubeconfig', 'is_refused'),
    [
        ('__main__', 'os.exec', True, 'test', False),
        ('__main__', 'os.exec', False, 'test', True),
        ('__main__', 'os.exec', True, '.kube/config', True),
        ('knode.runtime.shim', 'os.exec', False, 'test', False),
        ('knode.runtime.shim', 'os.posix_spawn', False, 'test', True),
    ],
)
def test_a_start_by_an_unwrapped_function_is_judged_by_its_environment(
    guarded, *, caller, event, has_guard, kubeconfig, is_refused
):
    guard = guarded()
    given = {'KUBECONFIG': kubeconfig}
    arguments = 'program', ['program'], with_guard(given, guard.own) if has_guard else given
    with suppress(RuntimeError):
        call_from(caller, partial(guard.audit, event, arguments))
    attempts = [line.partition(',')[0] for line in take_refusals(guard.own.report)]
    assert attempts == (['a process with an environment from outside the test'] if is_refused else [])
