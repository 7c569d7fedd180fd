"""What an agent does when the plugin of a DRA driver comes, goes, or reports on its devices."""

import asyncio
import contextlib
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from kcore.meta.devices import RESOURCESLICES
from kcore.meta.objects import name_of
from kcore.tasks import start_detached, stop
from knode.node.errors import DeviceError
from knode.pods.checkpoint import Checkpoint
from knode.pods.csi import protocol
from knode.pods.csi.errors import CsiError
from knode.pods.csi.plugins import Plugins
from knode.pods.csi.protocol import encode
from knode.pods.devices.claims import Claims
from knode.pods.devices.monitor import PluginMonitor
from knode.pods.devices.naming import DECLARED_LABEL
from kubeling.testing import Cluster
from tests.support.devices import DRIVER, claim, device_slice, using

pytestmark = pytest.mark.kubeling
GPU = f'{DRIVER}/n/g0'


class Plugin:
    """A running plugin, as the channel and the stream of health reports that the agent has of it."""

    def __init__(self):
        self.failure = ''
        self.reports = asyncio.Queue()

    @contextlib.asynccontextmanager
    async def call(self, *request, unary):
        yield self

    async def read(self, bytes_max):
        report = await self.reports.get()
        if self.failure:
            raise ConnectionError(self.failure)
        return report

    def report(self, health, message='', timeout_s=0):
        device = encode((1, encode((1, 'n'), (2, 'g0'))), (2, health), (4, timeout_s), (5, message))
        self.reports.put_nowait(encode((1, device)))

    def crash(self):
        self.failure = 'the connection was closed'
        self.reports.put_nowait(b'')


@pytest.fixture
async def node(monkeypatch):
    """The parts of a starting agent that deal with plugins. `install` starts a plugin, with sockets of a given name."""
    running = {}

    @contextlib.asynccontextmanager
    async def connect(root, endpoint, timeout_s):
        if running[endpoint].failure:
            raise CsiError('Unavailable', 'connection refused')
        yield running[endpoint]

    async def call(root, endpoint, method, request, timeout_s):
        return encode((1, 'DRAPlugin'), (2, DRIVER), (3, endpoint.rpartition('/')[2]), (4, 'v1.DRAPlugin'))

    async def install(name):
        running[name] = Plugin()
        await plugins._sync([(socket, 1, 1) for socket in running])
        return running[name]

    async def slices_after(time):
        await cluster.clock.advance(time)
        return [name_of(part) for part in await cluster.list('resourceslices')]

    monkeypatch.setattr(protocol, 'connect', connect)
    monkeypatch.setattr(protocol, 'call', call)
    async with Cluster(kubernetes='1.36', nodes=0, controllers=()) as cluster:
        await cluster.apply({'apiVersion': 'v1', 'kind': 'Node', 'metadata': {'name': 'n'}})
        declared = device_slice([], name='declared')
        declared['metadata']['labels'] = dict([DECLARED_LABEL])
        published = device_slice([], name='published')
        owner = {'apiVersion': 'v1', 'kind': 'Node', 'name': 'n', 'uid': 'u', 'controller': True}
        published['metadata']['ownerReferences'] = [owner]
        by_hand = device_slice([], name='by-hand')
        by_hand['spec']['driver'] = 'other.example.com'
        for part in (declared, device_slice([], 'elsewhere'), published, by_hand):
            await cluster.client.create(RESOURCESLICES, part)
        root = SimpleNamespace(used=asyncio.Event())
        root.used.set()
        plugins = Plugins('n', cluster.client, root)
        shown = []
        monitor = PluginMonitor('n', cluster.client, plugins, lambda: shown.append(monitor.health(GPU)))
        task = start_detached('monitor', monitor.run())
        yield SimpleNamespace(
            plugins=plugins,
            running=running,
            install=install,
            slices_after=slices_after,
            shown=shown,
            advance=cluster.clock.advance,
        )
        await stop(task)


@pytest.mark.parametrize('end', ['uninstalled', 'crashed', 'gone before the agent'])
async def test_the_slices_of_a_driver_are_deleted_half_a_minute_after_its_plugin_has_ended(node, end):
    if end != 'gone before the agent':
        plugin = await node.install('a')
        assert 'published' in await node.slices_after('2m')
    if end == 'crashed':
        plugin.crash()
    if end == 'uninstalled':
        await node.plugins._sync([])
    assert 'published' in await node.slices_after('29s')
    assert await node.slices_after('10s') == ['by-hand', 'declared', 'elsewhere']


async def test_an_update_of_a_driver_keeps_its_slices_and_a_failed_one_falls_back_to_the_old_plugin(node):
    (await node.install('a')).crash()
    await node.advance('20s')
    await node.install('b')
    newest = await node.install('c')
    assert 'published' in await node.slices_after('2m')
    assert (await node.plugins.driver(DRIVER, of_devices=True)).endpoint == 'c'
    newest.crash()
    assert 'published' in await node.slices_after('2m')
    assert (await node.plugins.driver(DRIVER, of_devices=True)).endpoint == 'b'


async def test_a_reported_health_holds_until_its_timeout_or_the_end_of_its_plugin(node):
    plugin = await node.install('a')
    plugin.report(1)
    plugin.report(1)
    plugin.report(2, 'é' * 600, timeout_s=60)
    await node.advance('59s')
    assert node.shown == [('Healthy', ''), ('Unhealthy', 'é' * 510 + '...')]
    await node.advance('2s')
    assert node.shown[2:] == [('Unknown', '')]
    plugin.report(1)
    await node.advance('1s')
    plugin.crash()
    await node.advance('1s')
    assert node.shown[3:] == [('Healthy', ''), ('Unknown', '')]


async def test_a_registration_is_repeated_until_the_plugin_has_been_told(node, monkeypatch):
    answer = protocol.call
    notified = []

    async def call(root, endpoint, method, request, timeout_s):
        if method.endswith('NotifyRegistrationStatus'):
            notified.append(endpoint)
            if len(notified) == 1:
                raise CsiError('DeadlineExceeded', 'context deadline exceeded')
        return await answer(root, endpoint, method, request, timeout_s)

    monkeypatch.setattr(protocol, 'call', call)
    await node.install('a')
    for _ in range(2):
        await node.plugins._sync([('a', 1, 1)])
    assert len(notified) == 2


async def test_a_slow_plugin_delays_no_other_and_keeps_its_place_by_age(node, monkeypatch):
    await node.plugins._sync([])
    answer = protocol.call
    resumed = asyncio.Event()

    async def call(root, endpoint, method, request, timeout_s):
        if endpoint.endswith('slow'):
            await resumed.wait()
        return await answer(root, endpoint, method, request, timeout_s)

    def registered():
        return [driver.endpoint for driver in node.plugins.device_drivers()]

    monkeypatch.setattr(protocol, 'call', call)
    for name in ('slow', 'quick'):
        node.running[name] = Plugin()
    sockets = [('slow', 1, 1), ('gone and slow', 2, 2), ('quick', 3, 3)]
    async with asyncio.timeout(5):
        assert not await node.plugins._sync(sockets)
    assert registered() == ['quick']

    del sockets[1]
    assert not await node.plugins._sync(sockets)
    resumed.set()
    await node.advance('1s')
    assert registered() == ['slow', 'quick']
    assert await node.plugins._sync(sockets)


async def test_a_claim_waits_while_a_deleted_one_of_its_name_is_still_prepared(node):
    def state(uid, *claims):
        pod = {'metadata': {'namespace': 'default', 'name': 'p', 'uid': uid}, 'spec': using('c')}
        driver = SimpleNamespace(capabilities=SimpleNamespace(simulated=False))
        return SimpleNamespace(pod=pod, checkpoint=Checkpoint(pod, claims=claims), driver=driver)

    async def read(resource, name, namespace):
        made = claim('c')
        made['metadata']['uid'] = 'new'
        results = [{'request': 'r', 'driver': DRIVER, 'pool': 'n', 'device': 'g0'}]
        return made | {'status': {'reservedFor': [{'uid': 'b'}], 'allocation': {'devices': {'results': results}}}}

    states = [state('a', {'name': 'c', 'uid': 'old', 'plugins': [DRIVER]}), state('b')]
    with pytest.raises(DeviceError, match='same name c and different UID old still exists'):
        await Claims(lambda: states, node.plugins).prepare(states[1], read)


@pytest.mark.parametrize('has_ended', [False, True])
async def test_a_claim_stays_prepared_for_a_running_pod_that_has_lost_its_checkpoint(node, monkeypatch, has_ended):
    def state(uid, *claims, ended):
        pod = {'metadata': {'namespace': 'default', 'name': uid, 'uid': uid}, 'spec': using('c')}
        return SimpleNamespace(
            pod=pod, checkpoint=Checkpoint(pod, claims=claims), handle=object(), ended=ended, unsaved=False
        )

    await node.install('a')
    unprepare = AsyncMock()
    monkeypatch.setattr('knode.pods.devices.plugins.unprepare', unprepare)
    states = [state('a', {'name': 'c', 'uid': 'u', 'plugins': [DRIVER]}, ended=True), state('b', ended=has_ended)]
    await Claims(lambda: states, node.plugins).unprepare(states[0])
    assert unprepare.called is has_ended
