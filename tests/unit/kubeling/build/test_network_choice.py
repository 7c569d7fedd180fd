"""Which network a RUN gets, and what follows from that for its cache key, its host names and its advice."""

from dataclasses import fields

import pytest

from kcore.env import Env
from knode.node.linux.userns import UserIdMode
from kubeling.build import cache, flags
from kubeling.build.build import Builder, Options
from kubeling.build.errors import BuildError
from kubeling.build.forms import PlainForm
from kubeling.build.progress import Progress
from kubeling.build.runners import OneIdRunner
from kubeling.build.running import Surroundings, network_of
from kubeling.build.sandbox import BuildSandbox
from kubeling.build.steps import Copy, Run, Stage, Step
from kubeling.build.tasks import Tasks


def run(network='default'):
    return Run(('true',), {}, '', '/', network=network)


@pytest.mark.parametrize(
    ('of_step', 'of_build', 'chosen'),
    [
        ('default', 'default', 'default'),
        ('default', 'host', 'host'),
        ('default', 'none', 'none'),
        ('none', 'default', 'none'),
        ('none', 'host', 'none'),
        ('host', 'host', 'host'),
    ],
)
def test_a_step_has_the_network_of_its_build_unless_it_names_one(of_step, of_build, chosen):
    assert network_of(run(of_step), Surroundings(network=of_build)) == chosen


@pytest.mark.parametrize('of_build', ['default', 'none'])
def test_a_dockerfile_alone_does_not_get_the_machines_network(of_build):
    with pytest.raises(BuildError, match='the build needs `--network host`'):
        network_of(run('host'), Surroundings(network=of_build))


def test_only_the_absence_of_a_network_changes_the_cache_key_of_a_step():
    def key(of_step, of_build):
        tasks = Tasks(None, None, None, None, Surroundings(network=of_build), pytest.fail)
        return cache.key_of(tasks.of(run(of_step)).facts)

    usual = key('default', 'default')
    assert key('default', 'host') == key('host', 'host') == usual
    assert key('none', 'default') != usual
    assert key('default', 'none') != usual


@pytest.mark.parametrize(
    ('network', 'outer', 'chosen', 'gateway'),
    [
        (None, '127.0.0.9', 'default', '127.0.0.9'),
        ('none', '127.0.0.9', 'none', '127.0.0.9'),
        ('host', '127.0.0.9', 'host', '127.0.0.1'),
        (None, '', 'default', '127.0.0.1'),
    ],
)
def test_host_gateway_is_the_address_at_which_a_step_finds_its_machine(monkeypatch, network, outer, chosen, gateway):
    monkeypatch.setattr(flags.loopback, 'outer_address', lambda: outer)
    given = {field.name: () for field in fields(flags.BuildFlags)}
    given |= {'network': network, 'add_host': ['machine:host-gateway', 'other=[::1]']}
    around = flags.options(flags.BuildFlags(**given), [], {}).around
    assert (around.network, around.hosts) == (chosen, [('machine', gateway), ('other', '::1')])


@pytest.mark.parametrize(
    ('action', 'of_build', 'failure', 'advice'),
    [
        (run(), 'default', 'localhost:80 refused', ['RUN has a localhost of its own']),
        (run(), 'default', 'address in use', []),
        (run(), 'host', 'address in use', ["RUN has the machine's network"]),
        (run(), 'host', 'localhost:80 refused', []),
        (run(), 'none', 'localhost:80 refused', []),
        (run('none'), 'default', 'localhost:80 refused', []),
        (Copy((), '/'), 'default', 'localhost:80 refused', []),
    ],
)
def test_a_failed_step_gets_advice_only_about_the_network_that_it_had(
    tmp_path, monkeypatch, *, action, of_build, failure, advice
):
    def fail(*_, **__):
        raise BuildError(failure)

    monkeypatch.setenv(cache.DIRECTORY_VARIABLE, str(tmp_path))
    monkeypatch.setattr(Builder, '_change', fail)
    env = Env.real()
    sandbox = BuildSandbox(UserIdMode.SINGLE, PlainForm(), OneIdRunner())
    options = Options(around=Surroundings(network=of_build))
    with cache.opened(env) as opened:
        builder = Builder(opened, sandbox, None, options, Progress(env.clock, quiet=True))
        with pytest.raises(BuildError) as raised:
            builder.build([Stage('', None, {'config': {}}, steps=[Step(7, 'a step', action)])])
    first, *more = str(raised.value).splitlines()
    assert (first, raised.value.line) == (failure, 7)
    assert [line.partition('.')[0].partition(',')[0] for line in more] == advice
