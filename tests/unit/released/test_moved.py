"""The re-exports for released paths are listed here, and each gives the very module that it stands for."""

from __future__ import annotations

from importlib import import_module

import pytest

import kcore.released
import kctl
import knode
from kubeling.packages import PACKAGES
from scripts.imports import ROOT, module_files

RELEASED = {
    'kcore.contracts': """
        kcore.meta.balancer kcore.meta.capabilities kcore.meta.causes kcore.meta.clusterdns kcore.meta.clusterset
        kcore.meta.federation kcore.meta.ingress kcore.meta.jointoken kcore.meta.localvolumes kcore.meta.machines
        kcore.meta.peers kcore.meta.revocation kcore.meta.simulation kcore.meta.tokensecrets kcore.meta.users""",
    'kcore.env': 'kcore.net kcore.tlsserver',
    'kcore.env.simulated': 'kcore.sim.disk kcore.sim.loop kcore.sim.net kcore.sim.processes',
    'kcore.network': 'kcore.http kcore.issuers kcore.serving kcore.tls kcore.trust kcore.upgrade',
    'knode.node': 'knode.errors',
    'knode.pods.volumes': 'knode.volumes.payload',
    'knode.pods.volumes.types': 'knode.volumes.types.volume',
    'knode.standins': 'knode.images.hello',
    'kubeling': 'kctl.pytest_plugin',
    'kubeling.cluster.settings': 'kctl.local.components',
    'kubeling.testing': """
        kctl.testing.clock kctl.testing.faults kctl.testing.machine kctl.testing.nodes kctl.testing.stores""",
}
"""For each of today's folders, the old paths of modules in it."""
MOVED = {old: f'{folder}.{old.rpartition(".")[2]}' for folder, paths in RELEASED.items() for old in paths.split()}


def test_the_listed_paths_are_all_that_are_kept_and_no_file_hides_one() -> None:
    assert {old: new for old, new in (kcore.released.MOVED | kctl.MOVED | knode.MOVED).items() if new} == MOVED
    assert not [name for package in PACKAGES for name in module_files(ROOT, package) if name in MOVED]


def test_an_old_path_gives_the_module_at_the_new_one() -> None:
    for old, new in MOVED.items():
        folder, _, name = old.rpartition('.')
        assert import_module(old) is import_module(new) is getattr(import_module(folder), name)
        assert import_module(new).__spec__.name == new


def test_a_path_that_never_existed_is_still_missing() -> None:
    with pytest.raises(ModuleNotFoundError, match=r'knode\.volumes\.gone'):
        import_module('knode.volumes.gone')
