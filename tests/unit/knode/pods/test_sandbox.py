"""The sandbox that a driver is asked for, the events of one that cannot be opened, and what a new agent reads of it."""

import contextlib
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from kcore.env import Env
from kcore.features.gates import DEFAULT
from kcore.metrics import render
from knode.node.errors import NodeError, VolumeError
from knode.pods.checkpoint import Checkpoint, Checkpoints
from knode.pods.memory_volumes import MemoryVolumes
from knode.pods.metrics import KubeletMetrics
from knode.pods.model import PodFailure
from knode.pods.sandbox import Sandboxes
from knode.runtime.driver import Capabilities, Handle
from tests.support.knode.pods.starting import TRACED

ISOLATING = Capabilities(isolates_network=True)
SYSCTL = {'securityContext': {'sysctls': [{'name': 'net.ipv4.tcp_syncookies', 'value': '1'}]}}


@pytest.fixture
def opening(env, tmp_path, make_pod, make_state):
    async def opening(spec, can=ISOLATING, *, address='127.64.0.2', fill_error=None, root=None):
        """Try to open a pod's first sandbox, and return the node with its driver and its events."""
        driver = {'name': 'process', 'remove': AsyncMock(), 'open': AsyncMock(return_value=Handle('x', 'u1', '', 1, 1))}
        state = make_state(make_pod(**spec), can=can, **driver)
        state.checkpoint = replace(state.checkpoint, handle=None)
        node = SimpleNamespace(
            env=env,
            events={},
            emit=lambda pod, level, reason, text: node.events.update({reason: text}),
            driver=state.driver,
            driver_for=AsyncMock(return_value=state.driver),
            addresses=SimpleNamespace(take=lambda uid: address, trouble='the range is full'),
            host_ips=('127.0.0.1',),
            checkpoints=Checkpoints(env, tmp_path),
            metrics=KubeletMetrics(),
            memory=MemoryVolumes(),
            gates=DEFAULT,
            cluster_domain='test',
            machine_programs='allow',
            pod_network='private' if root else 'auto',
            log_directory=None,
            node_root=root,
            volume_view=None,
        )
        volumes = SimpleNamespace(
            set_up=AsyncMock(), fill=AsyncMock(side_effect=fill_error), release=Mock(), file_systems={}
        )
        with contextlib.suppress(NodeError):  # its event tells of it
            await Sandboxes(node, state, volumes, AsyncMock(), None).open()
        return node

    return opening


@pytest.mark.parametrize(
    ('spec', 'can', 'differences', 'events'),
    [
        ({}, ISOLATING, {}, []),
        ({'hostPID': True}, ISOLATING, {'host_pids': True}, []),
        ({'hostIPC': True}, ISOLATING, {'host_ipc': True}, []),
        (
            {'hostname': 'h', 'subdomain': 's', 'setHostnameAsFQDN': True},
            ISOLATING,
            {'hostname': 'h.s.default.svc.test'},
            [],
        ),
        (SYSCTL, ISOLATING, {'sysctls': {'net.ipv4.tcp_syncookies': '1'}}, []),
        (SYSCTL, replace(TRACED, isolates_network=True), {}, ['SysctlNotSet']),
        ({}, Capabilities(refusals={'network': 'no'}), {'own_network': False}, ['SharedNetwork']),
        (
            {'hostNetwork': True, 'nodeName': 'n'},
            Capabilities(refusals={'network': 'no'}),
            {'own_network': False, 'address': '127.0.0.1', 'hostname': ''},
            [],
        ),
    ],
)
async def test_a_sandbox_shares_with_the_machine_what_the_pod_asks_for_or_is_warned_of(
    opening, *, spec, can, differences, events
):
    node = await opening(spec, can)
    usual = {
        'hostname': 'p',
        'address': '127.64.0.2',
        'own_network': True,
        'host_pids': False,
        'host_ipc': False,
        'sysctls': {},
    }
    sandbox, _ = node.driver.open.call_args.args
    assert ({name: getattr(sandbox, name) for name in usual}, [*node.events]) == (usual | differences, events)
    assert [saved.address for saved in node.checkpoints.load()] == [sandbox.address]


@pytest.mark.parametrize(
    ('image', 'given'),
    [('app:1', (False, '/node/ipc', 7)), ('host:/bin/true', (True, '', -1))],
    ids=['image', 'program'],
)
async def test_on_a_private_node_only_a_host_program_gets_the_machine_as_its_host(opening, image, given):
    root = Mock(ipc='/node/ipc', namespace=7, open=lambda path: contextlib.nullcontext())
    node = await opening({'hostPID': True, 'hostIPC': True, 'containers': [{'name': 'c', 'image': image}]}, root=root)
    sandbox, _ = node.driver.open.call_args.args
    assert (sandbox.host_pids, sandbox.node_ipc, sandbox.node_root) == given


@pytest.mark.parametrize(
    ('spec', 'given', 'reason', 'words'),
    [
        ({}, {'address': ''}, 'FailedCreatePodSandBox', 'the range is full'),
        (
            {'hostIPC': True},
            {'root': Mock(open=Mock(side_effect=OSError(5, 'lost')))},
            'FailedCreatePodSandBox',
            "node's /dev/shm",
        ),
        ({'securityContext': {'runAsGroup': 1}}, {}, 'FailedCreatePodSandBox', 'specified without user'),
        (
            {'resources': {'limits': {'memory': '1'}}, 'volumes': [{'name': 'kube-api-access-x'}]},
            {},
            'FailedMount',
            'no space',
        ),
        ({}, {'fill_error': VolumeError('not written')}, 'FailedMount', 'not written'),
    ],
)
async def test_a_sandbox_that_fails_leaves_an_event_and_nothing_else(opening, *, spec, given, reason, words):
    node = await opening(spec, **given)
    assert words in node.events[reason]
    assert (node.checkpoints.load(), node.driver.remove.call_count) == ([], node.driver.open.call_count)
    is_counted = 'kubelet_started_pods_errors_total 1.0' in render(node.metrics.registry).decode()
    assert is_counted == (reason == 'FailedCreatePodSandBox')


def test_a_checkpoint_keeps_all_that_a_new_agent_needs(make_pod):
    handle = Handle('process', 'u1', '/pods/u1', 1, 2, '127.64.0.2', own_network=True)
    failure = PodFailure('Evicted', 'why', 3.0, 'TerminationByKubelet', 'text', refused=True)
    claim = {'entry': 'gpu', 'name': 'claim', 'uid': 'c1', 'plugins': [], 'devices': [], 'ready': True}
    saved = Checkpoint(make_pod(), '127.64.0.2', 'T', handle, failure, 'baseline', (claim,), (5,))
    assert Checkpoint.from_json(saved.to_json()) == saved


async def test_a_checkpoint_with_a_value_of_the_wrong_type_counts_as_damaged(make_pod, tmp_path):
    checkpoints = Checkpoints(Env.real(), tmp_path)
    await checkpoints.save(Checkpoint(make_pod(), handle=Handle('process', 'u1', '/pods/u1', None, 2)))
    assert checkpoints.load() == []
