"""Each of Python's ways to start a program passes the guard. The functions beneath it start nothing."""

import _posixsubprocess
import os
import shlex
import subprocess
import sys
from contextlib import suppress
from types import SimpleNamespace

import pytest

from kubeling.guard.connections import Guard
from kubeling.guard.hooks import GuardHooks
from kubeling.guard.own import ALLOW_VARIABLE, GUARD_VARIABLE, Endpoint, OwnCluster
from kubeling.guard.processes import ProcessHooks

OWN = OwnCluster({Endpoint('work.invalid', 443): 'the file'}, frozenset())
HARMLESS = ['kubectl', 'version']
HARMFUL = ['kubectl', '--server=https://work.invalid']
ENVIRONMENT = {'KEPT': 'a=b', 'DROPPED': '1'}
SAFE = {'KEPT': 'a=b', 'ADDED': 'two words'}
RESULT = 42


class Refused(Exception):
    pass


class Replaced(Exception):
    """Stands for an exec, which does not return."""


def refuse(attempt):
    raise Refused(attempt)


def make_harmless(environment):
    return {name: value for name, value in environment.items() if name != 'DROPPED'} | {'ADDED': 'two words'}


@pytest.fixture
def machine(monkeypatch):
    """Has the current `guard`, and in `started` the environment of each program, or the line of a shell."""
    machine = SimpleNamespace(guard=Guard(OWN, refuse, make_harmless), started=[])

    def start(environment):
        machine.started.append(dict(os.environ if environment is None else environment))
        return RESULT

    def execute(_path, _argv, environment=None):
        start(environment)
        raise Replaced

    def fork_exec(_argv, _programs, _close, _kept, _cwd, pairs):
        return start(None if pairs is None else dict(os.fsdecode(pair).split('=', 1) for pair in pairs))

    def system(line):
        hooks.events['os.system'](os.fsencode(line))
        machine.started.append(line)
        return RESULT

    class Loop:
        def subprocess_exec(self, _factory, *_argv, env=None):
            return start(env)

        subprocess_shell = subprocess_exec

    monkeypatch.setattr(_posixsubprocess, 'fork_exec', fork_exec)
    monkeypatch.setattr(subprocess, '_fork_exec', fork_exec)
    for name in ('posix_spawn', 'posix_spawnp'):
        monkeypatch.setattr(os, name, lambda _path, _argv, environment: start(environment))
    for name in ('execv', 'execve'):
        monkeypatch.setattr(os, name, execute)
    monkeypatch.setattr(os, 'system', system)
    monkeypatch.setitem(sys.modules, 'uvloop', SimpleNamespace(Loop=Loop))
    for name in os.environ.keys() - {'HOME', 'PYTEST_CURRENT_TEST'}:
        monkeypatch.delenv(name)
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    hooks = ProcessHooks(lambda: machine.guard)
    hooks.wrap_libraries()
    machine.events = hooks.events
    return machine


def by_fork(argv, environment):
    pairs = environment and [f'{name}={value}'.encode() for name, value in environment.items()]
    return subprocess._fork_exec(argv, [b'/bin/program'], True, (), None, pairs)


def by_spawn(argv, environment):
    return os.posix_spawn(argv[0], argv, environment)


def by_exec(argv, environment):
    with suppress(Replaced):
        if environment is None:
            os.execv(argv[0], argv)
        os.execve(argv[0], argv, environment)
    return RESULT


def by_uvloop(argv, environment):
    return sys.modules['uvloop'].Loop().subprocess_exec(None, *argv, env=environment)


def by_uvloops_shell(argv, environment):
    return sys.modules['uvloop'].Loop().subprocess_shell(None, shlex.join(argv), env=environment)


each_way = pytest.mark.parametrize('start', [by_fork, by_spawn, by_exec, by_uvloop, by_uvloops_shell])


@each_way
def test_a_program_gets_the_harmless_form_of_the_given_or_else_the_inherited_environment(machine, start):
    assert [start(HARMLESS, ENVIRONMENT), start(HARMLESS, None)] == [RESULT] * 2
    assert machine.started == [SAFE, make_harmless(os.environ)]


@each_way
def test_a_command_that_selects_the_cluster_is_not_started(machine, start):
    for environment in (ENVIRONMENT, None):
        with pytest.raises(Refused, match=r'the command kubectl with work\.invalid:443'):
            start(HARMFUL, environment)
    assert machine.started == []


@each_way
def test_without_a_guard_a_program_starts_as_it_was_asked_for(machine, start):
    machine.guard = None
    assert [start(HARMFUL, ENVIRONMENT), start(HARMFUL, None)] == [RESULT] * 2
    assert machine.started == [ENVIRONMENT, dict(os.environ)]


@each_way
def test_the_variable_in_a_programs_environment_turns_the_guard_off_for_it(machine, start):
    allowed = ENVIRONMENT | {ALLOW_VARIABLE: '1'}
    assert start(HARMFUL, allowed) == RESULT
    assert machine.started == [allowed]


def test_a_shell_line_begins_by_making_its_environment_harmless(machine):
    assert os.system(b'kubectl version') == RESULT
    assert machine.started == ["unset DROPPED; export ADDED='two words'; kubectl version"]
    with pytest.raises(Refused, match='an environment from outside the test'):
        machine.events['os.system'](b'kubectl version')  # as by a caller that has kept the unwrapped function


def test_a_shell_line_that_selects_the_cluster_runs_only_without_a_guard(machine):
    line = shlex.join(HARMFUL)
    with pytest.raises(Refused, match='the command kubectl with'):
        os.system(line)
    machine.guard = None
    assert os.system(line) == RESULT
    assert machine.started == [line]


def test_an_unwrapped_start_without_an_environment_is_judged_by_that_of_the_process(machine, monkeypatch):
    with pytest.raises(Refused, match='an environment from outside the test'):
        machine.events['os.exec']('kubectl', HARMLESS, None)
    monkeypatch.setenv(GUARD_VARIABLE, OWN.to_json())
    machine.events['os.exec']('kubectl', HARMLESS, None)


def test_the_variable_in_this_process_turns_the_guard_off_while_it_is_set(machine, monkeypatch):
    guard = machine.guard
    machine.guard = None
    monkeypatch.setattr(sys, 'addaudithook', lambda _: None)  # a real one could not be removed
    GuardHooks(lambda: guard)
    monkeypatch.setenv(ALLOW_VARIABLE, '1')
    by_spawn(HARMFUL, ENVIRONMENT)
    monkeypatch.delenv(ALLOW_VARIABLE)
    by_spawn(HARMLESS, ENVIRONMENT)
    assert machine.started == [ENVIRONMENT, SAFE]
