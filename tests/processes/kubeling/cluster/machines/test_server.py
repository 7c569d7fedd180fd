"""A server's unit as systemd reads it, and the takeover of a local cluster."""

import subprocess

import pytest

from kcore.env import Env
from kubeling.cluster.lifecycle import ports
from kubeling.cluster.machines import founding, service, settings
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.cluster.machines.server import env, layout

__all__ = ['env', 'layout']


@pytest.mark.needs('systemd')
def test_systemd_accepts_the_unit(layout, tmp_path):
    unit = tmp_path / service.NAME
    unit.write_text(service.unit(layout, user=False))
    done = subprocess.run(['systemd-analyze', 'verify', unit], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert service.NAME not in done.stderr, done.stderr


async def test_taking_over_a_local_cluster_copies_only_the_static_pod_manifests_that_ran(tmp_path, monkeypatch, base):
    monkeypatch.setattr(settings, 'check_addresses', lambda layout: None)
    env = Env.real()
    old = ports.choose(Layout(tmp_path, ClusterSettings(stores=1, port_base=base)), env, movable=False)
    ClusterPlan(old, env).prepare()
    (old.manifests(2) / 'drafts').mkdir()
    for name in ('web.yaml', '.off.yaml'):
        (old.manifests(2) / name).touch()
    new = await founding.take_over(old, override(address='127.0.0.1'), env)
    assert env.disk.listdir(new.manifests(1)) == ['node-2-web.yaml']
