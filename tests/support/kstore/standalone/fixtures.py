"""Members that are started with etcd's flags: ours as tasks of the test's process, etcd's as programs."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kcore.env import Env
from tests.support.kstore.standalone.members import Etcds, Members


@pytest.fixture
async def members(env: Env, tmp_path: Path) -> AsyncIterator[Members]:
    ours = Members(env, tmp_path / 'ours')
    yield ours
    await ours.close()


@pytest.fixture
async def etcds(env: Env, tmp_path: Path) -> AsyncIterator[Members]:
    theirs = Etcds(env, tmp_path / 'etcd')
    yield theirs
    await theirs.close()
