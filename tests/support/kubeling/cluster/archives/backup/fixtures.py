"""A cluster's directory without processes, and passphrases that are quick to check."""

from dataclasses import replace

import pytest

from kcore.env import Env
from kubeling.cluster.machines import sealing
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from tests.support.kubeling.cluster.clock import Clock


@pytest.fixture
def env():
    return replace(Env.real(), clock=Clock())


@pytest.fixture
def quick_keys(monkeypatch):
    cipher = sealing._cipher
    monkeypatch.setattr(sealing, '_cipher', lambda passphrase, salt, _: cipher(passphrase, salt, sealing.KEY_COST))


@pytest.fixture
def layout(tmp_path, env, quick_keys):
    made = Layout(tmp_path / 'data', ClusterSettings(stores=0, storage='kstore://127.0.0.1:1', nodes=1))
    ClusterPlan(made, env).prepare()
    made.save(env)
    return made
