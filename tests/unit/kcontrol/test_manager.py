"""The manager's configuration and parts, without a listening server."""

import dataclasses
from pathlib import Path

import pytest

from kclient.api import Client
from kclient.discovery import Discovery, Served
from kclient.errors import ConfigError
from kclient.kubeconfig import ClientConfig
from kcontrol import aliases
from kcontrol.config import ControlConfig
from kcontrol.controllers import CONTROLLERS
from kcontrol.manager import (
    BLIND_S_MAX,
    MANAGER_LEASE,
    SCHEDULER_LEASE,
    Manager,
    UnknownController,
    choose_controllers,
    run,
)
from kcontrol.runner import Runner, served_only
from kcore.meta.gvk import NODES, PODS


async def test_a_reconcile_that_never_ends_is_unhealthy(env, settings):
    class Late:
        now = 0.0

        def monotonic(self) -> float:
            return self.now

    clock = Late()
    slow = next(d for d in CONTROLLERS if d.name == 'replicaset')
    client = Client(ClientConfig(('http://127.0.0.1:1',)), env, user_agent='x')
    runner = Runner(client, dataclasses.replace(env, clock=clock), settings(), [slow])
    queue = runner._running[0][1].queue
    queue.add('default/x')
    await queue.get()
    clock.now = 599.0
    assert runner.stuck() == {'replicaset': False}
    clock.now = 601.0
    assert runner.stuck() == {'replicaset': True}
    queue.done('default/x')
    assert runner.stuck() == {'replicaset': False}


def test_a_controller_whose_kind_is_not_served_is_left_out():
    served = Discovery((Served(NODES, frozenset()), Served(PODS, frozenset())), {})
    names = {declared.name for declared in served_only(CONTROLLERS, served)}
    assert {'podgc', 'gc'} <= names
    assert not names & {'replicaset', 'nodelifecycle', 'legacy-serviceaccount-token-cleaner'}


def test_controllers_are_chosen_by_name(settings):
    assert [d.name for d in choose_controllers(settings(controllers=('gc', 'podgc')), CONTROLLERS)] == ['podgc', 'gc']
    assert 'gc' not in {d.name for d in choose_controllers(settings(controllers=('*', '-gc')), CONTROLLERS)}
    with pytest.raises(UnknownController, match="no controller 'nope'"):
        choose_controllers(settings(controllers=('nope',)), CONTROLLERS)


@pytest.mark.parametrize(
    ('flags', 'text'),
    [
        (['--identity', 'a b'], '--identity'),
        (['--identity', 'a', '--cluster-cidr', '10.0.0.0/30'], '--cluster-cidr'),
        (['--identity', 'a', '--lease-duration-s', '5'], 'lease_duration_s must be greater'),
    ],
)
def test_bad_flags_give_a_one_line_error(flags, text, capsys, tmp_path):
    with pytest.raises(SystemExit):
        ControlConfig.load(['--kubeconfig', str(tmp_path / 'x'), *flags], prog='kcontrol')
    error = capsys.readouterr().err
    assert text in error
    assert 'Traceback' not in error


async def test_a_missing_kubeconfig_is_reported(env, tmp_path):
    config = ControlConfig(kubeconfig=tmp_path / 'absent', identity='a')
    with pytest.raises(ConfigError, match='absent'):
        await run(config, env, lambda: None)


def test_the_list_of_controllers_has_no_duplicates():
    names = [declared.name for declared in CONTROLLERS]
    assert len(names) == len(set(names))


def test_controllers_may_have_the_names_of_kube_controller_manager():
    def names(*asked):
        config = ControlConfig(kubeconfig=Path('k'), identity='a', controllers=asked)
        return {one.name for one in choose_controllers(config, CONTROLLERS)}

    assert names('garbagecollector', 'deployment-controller', 'job-controller') == {
        'gc',
        'deployment',
        'job',
        'job-orphans',
    }
    assert names('*') - names('*', '-tokencleaner', '-node-ipam-controller') == {'token-cleaner', 'nodeipam'}
    assert names(*aliases._EARLIER, *(f'{name}-controller' for name in aliases._CANONICAL)) < names('*')


async def test_a_leader_that_is_about_to_step_down_does_not_compete_for_the_other_lease(env, settings):
    manager = Manager(settings(), env)
    client = Client(ClientConfig(('http://127.0.0.1:1',)), env, user_agent='x')
    held = manager._elector(client, MANAGER_LEASE)
    other = manager._elector(client, SCHEDULER_LEASE)
    held._record_renewal({'spec': {}}, env.clock.monotonic())
    client.failing_since[PODS] = env.clock.monotonic() - 1
    assert other.may_compete()
    client.failing_since[PODS] = env.clock.monotonic() - (BLIND_S_MAX - 1)
    assert not other.may_compete()
