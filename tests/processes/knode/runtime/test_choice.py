"""How a node chooses its sandbox, and what becomes of running pods when that changes."""

import os
import subprocess
import sys

import pytest

from knode.node.linux import host
from knode.runtime.choice import SandboxChoice, SandboxKind, choose_sandbox
from knode.runtime.process import ProcessDriver
from tests.support.containers import deny

pytestmark = pytest.mark.needs('userns')


def test_namespaces_are_chosen_where_they_work_and_the_trial_leaves_no_file(tmp_path):
    assert choose_sandbox('auto', tmp_path) == SandboxChoice(SandboxKind.NAMESPACES)
    assert os.listdir(tmp_path) == []


CHOOSE = """
import pathlib, sys
from knode.runtime.choice import choose_sandbox
print(*choose_sandbox('auto', pathlib.Path(sys.argv[1]) if sys.argv[1] else None))
"""


@pytest.mark.parametrize(
    ('call', 'with_images'),
    [('sethostname', True), ('sethostname', False), ('setns', False), ('close_range', True), ('umount2', True)],
)
def test_a_refused_call_of_a_pods_start_means_tracing_and_is_named(tmp_path, call, with_images):
    """Podman's default seccomp profile allows namespaces and mounts, and refuses `sethostname`."""
    argv = [sys.executable, deny.__file__, 'EPERM', call, sys.executable, '-c', CHOOSE, tmp_path if with_images else '']
    said = subprocess.check_output(argv, text=True)
    assert said.lower() == f'tracing no container starts in namespaces: {call}: operation not permitted\n'


def test_a_store_without_overlays_means_tracing(tmp_path):
    store = tmp_path / 'no-directory'
    store.touch()
    choice = choose_sandbox('auto', store)
    assert choice.kind is SandboxKind.TRACING
    assert str(choice.refusal).startswith(f'overlayfs does not work in {store}: ')
    assert choose_sandbox('namespaces', store).kind is SandboxKind.NAMESPACES


@pytest.mark.parametrize('rig', ['own'], indirect=True)
async def test_an_agent_with_another_sandbox_ends_the_containers_of_the_former(rig, env):
    handle = await rig.open()
    record = await rig.start(handle, 'sleep', '1000')
    await rig.driver.close()
    later = ProcessDriver(env, traced=True)
    await later.prepare()
    assert not await later.recover(handle, lambda: None)
    assert [r.exit_code for r in later.observe(handle)] == [137]
    assert host.start_ticks(record.pid) == 0
    await later.close()
