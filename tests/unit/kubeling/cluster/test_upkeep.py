"""The periodic upkeep of a long-running cluster: certificate renewal, and checks of its directory."""

import os
import shutil
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import psutil
import pytest

from kcore.env import Env
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.processes import pid_file_content, running_process
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.supervisor.upkeep import LocalUpkeep
from tests.support.kubeling.cluster.clock import Clock


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def env(clock: Clock) -> Env:
    return replace(Env.real(), clock=clock)


@pytest.fixture
def layout(tmp_path: Path, env: Env) -> Layout:
    made = Layout(tmp_path / 'data', ClusterSettings(stores=1, nodes=1))
    ClusterPlan(made, env).prepare()
    made.save(env)
    return made


def good(layout: Layout, env: Env) -> bool:
    begin, end = ClusterPlan(layout, env).certified()
    return begin <= env.clock.wall() < end


@pytest.mark.parametrize('days', [400, 11 * 365, -300, -800])
def test_certificates_are_renewed_after_years_and_after_the_clock_was_corrected(layout, env, clock, days):
    upkeep = LocalUpkeep(layout, env, print)
    before = layout.kubeconfig.read_bytes()
    clock.now += timedelta(days=days)
    assert upkeep.look() == ''
    assert good(layout, env)
    assert (layout.kubeconfig.read_bytes() == before) == (days == -300), 'certificates begin a year early'


def test_nothing_is_written_while_all_certificates_are_valid(layout, env):
    before = layout.kubeconfig.stat().st_ino
    assert LocalUpkeep(layout, env, print).look() == ''
    assert layout.kubeconfig.stat().st_ino == before


def test_a_certificate_that_is_lost_before_the_first_look_is_made_again(layout, env):
    upkeep = LocalUpkeep(layout, env, print)
    (layout.pki / 'admin.crt').unlink()
    assert upkeep.look() == ''
    assert good(layout, env)


def test_upkeep_does_not_wait_for_a_command_that_holds_the_clusters_lock(layout, env, clock):
    upkeep = LocalUpkeep(layout, env, print)
    clock.now += timedelta(days=400)
    with exclusive_lock(layout, env):
        assert upkeep.look() == ''
    assert not good(layout, env)
    upkeep.look()
    assert good(layout, env)


def test_a_directory_that_was_moved_or_deleted_ends_the_cluster(layout, env, tmp_path):
    upkeep = LocalUpkeep(layout, env, print)
    os.rename(layout.data, tmp_path / 'moved')
    assert upkeep.look() == f'{layout.data} has been moved to {tmp_path / "moved"}'
    assert upkeep.place() == tmp_path / 'moved'
    shutil.rmtree(tmp_path / 'moved')
    assert upkeep.look() == f'{layout.data} has been deleted'


def test_a_process_is_recognised_by_its_pid_file_even_after_the_clock_changed(layout, env, monkeypatch):
    layout.pid_file('store-1').write_bytes(pid_file_content(os.getpid()))
    monkeypatch.setattr(psutil.Process, 'create_time', lambda self: 12345.0)
    assert running_process(layout, 'store-1', env) == psutil.Process()
    layout.pid_file('store-1').write_bytes(pid_file_content(os.getpid()).replace(b'"ticks":', b'"ticks":1'))
    assert running_process(layout, 'store-1', env) is None


def test_a_component_restarts_as_it_was_if_the_clusters_file_is_damaged(layout, env):
    upkeep = LocalUpkeep(layout, env, print)
    component = upkeep.components()[0]
    (layout.data / 'cluster.json').write_text('{')
    assert upkeep.replan(component) is component
