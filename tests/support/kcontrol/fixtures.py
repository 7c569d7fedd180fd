"""Fixtures: those of all controller tests, golden plans, and a small API for managers that are real processes."""

import json
import os
from datetime import UTC, datetime, timedelta

import pytest

from kcontrol.config import ControlConfig
from kcore.env import Env
from kcore.meta.times import format_time
from tests.support.certificates import Authority
from tests.support.golden import refuse_in_ci
from tests.support.kclient.fake_api import FakeApi
from tests.support.paths import TESTS

GOLDEN = TESTS / 'golden' / 'plans'
NOW = datetime(2026, 1, 2, 12, 0, 0, tzinfo=UTC)


@pytest.fixture
def env() -> Env:
    return Env.real(seed=1)


@pytest.fixture
def now() -> datetime:
    return NOW


@pytest.fixture
def ago():
    """RFC 3339 text of so many seconds before `now`."""
    return lambda seconds: format_time(NOW - timedelta(seconds=seconds))


@pytest.fixture
def golden():
    """Compare with a file under tests/golden/plans; KUBELING_GOLDEN=write regenerates it, except in CI."""

    def check(name: str, value: object) -> None:
        path = GOLDEN / f'{name}.json'
        text = json.dumps(value, indent=1, sort_keys=True, default=list) + '\n'
        if os.environ.get('KUBELING_GOLDEN') == 'write':
            refuse_in_ci('KUBELING_GOLDEN=write')
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        assert path.read_text() == text, f'{path.name} differs; regenerate with KUBELING_GOLDEN=write and review'

    return check


@pytest.fixture
async def fake():
    api = FakeApi()
    await api.start()
    for name in ('default', 'kube-system'):
        api.put('namespaces', {'metadata': {'name': name}, 'spec': {'finalizers': ['kubernetes']}})
    yield api
    await api.stop()


@pytest.fixture(scope='session')
def pki(tmp_path_factory):
    """A folder with `ca.crt`, and with `NAME.crt` and `NAME.key` of the API server and its clients."""
    authority = Authority(tmp_path_factory.mktemp('pki'))
    authority.issue('api', 'kube-apiserver')
    authority.issue('admin', 'admin', 'system:masters')
    authority.issue('manager', 'system:kube-controller-manager')
    authority.issue('scheduler', 'system:kube-scheduler')
    return authority.directory


@pytest.fixture
def settings(tmp_path):
    def make(**changes) -> ControlConfig:
        return ControlConfig(**{'kubeconfig': tmp_path / 'unused', 'identity': 'test', **changes})

    return make
