"""A server's unit as systemd reads it, and the takeover of a local cluster."""

import subprocess

import pytest

from kcore.env import Env
from kubeling.cluster.lifecycle import ports
from kubeling.cluster.machines import founding, service, settings
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings import protection
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.cluster.archives import hand_made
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


async def test_a_takeover_keeps_the_hand_made_volumes_of_all_nodes_apart(tmp_path, monkeypatch, base):
    """node-3 is left from a start with more nodes, and no volume has a record yet, as in release 0.9.0."""
    monkeypatch.setattr(settings, 'check_addresses', lambda layout: None)
    names = ('node-1', 'node-2', 'node-3')
    for name in names:
        hand_made.write(tmp_path, name, '/mnt/data/value', name)
    objects = [*map(hand_made.node, names), *(hand_made.volume(name, '/mnt/data', on=name) for name in names)]
    old = await hand_made.stopped_cluster(tmp_path, base, *objects, machine_programs='refuse')
    new = await founding.take_over(old, override(address='127.0.0.1'), Env.real())
    for name, volume in (await hand_made.stored(new, 'persistentvolumes')).items():
        assert hand_made.value(new, volume).read_text() == name
        assert volume['spec'] == hand_made.volume(name, '/mnt/data', on='node-1')['spec']
    assert list(await hand_made.stored(new, 'nodes')) == ['node-1']
    assert protection.tightening(new.settings, old.settings) == override()
