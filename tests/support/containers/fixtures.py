"""Clusters that pull from the tests' registry: an ordinary user's, root's, and one that traces its containers."""

import asyncio
import contextlib
import json
import os
import tempfile

import pytest

from kcore.contracts.capabilities import TRACED_ROW_START
from kcore.meta.gvk import EVENTS
from tests.support.clusters import IS_PRIVATE, LOOPBACK, MODE, PRIVATE, LocalCluster
from tests.support.conformance.pods import WITHIN_S, World, condition, open_world
from tests.support.containers.refusals import AS_UBUNTU
from tests.support.needs import is_met

ORDINARY = ('unshare', '--map-user=4242', '--map-group=4242')
"""A user without any capability or subordinate id who can still read this checkout and its interpreter."""
USERS = (
    pytest.param('ordinary', marks=pytest.mark.needs('userns')),
    pytest.param('root', marks=pytest.mark.needs('root')),
)


@pytest.fixture(scope='package', params=(*USERS, 'traced'))
def user(request):
    return request.param


def _cluster(user, folder, port_base, *flags):
    made = LocalCluster(folder / 'cluster', port_base)
    made.prefix = ORDINARY if user != 'root' and os.geteuid() == 0 and is_met('userns') else ()
    if user == 'traced':
        made.prefix += AS_UBUNTU
    made.settings['KNODE_STATS_PERIOD_S'] = '1'
    made.is_private = 'private' in flags
    with tempfile.TemporaryDirectory() as made.host_paths:  # short enough for Unix sockets, and the same on all nodes
        mount = ('--mount', f'{made.host_paths}:{made.host_paths}') if made.is_private else ()
        made.printed = made.up('--stores', '1', '--image-sources', 'catalogue,registry', *flags, *mount).stderr
        yield made
        made.down()


@pytest.fixture(scope='package')
def machine(user, registry, tmp_path_factory, port_bases):
    programs = ('--mount', '/usr:/usr:ro', '--mount', '/etc:/etc:ro') if IS_PRIVATE else ()
    yield from _cluster(user, tmp_path_factory.mktemp(user), next(port_bases), *MODE, *programs)


@pytest.fixture(scope='package')
def private_machine(user, registry, tmp_path_factory, port_bases):
    """A cluster in the private mode. Its nodes have the machine's folder `shared` at three paths, and one device each.

    `published` maps ports of its nodes to those of localhost.
    """
    base = next(port_bases)
    folder = tmp_path_factory.mktemp(f'private-{user}')
    shared = folder / 'shared'
    shared.mkdir()
    published = {80: base + 90, 9100: base + 91, 18090: base + 92, 30080: base + 93}
    flags = [word for target, port in published.items() for word in ('--publish', f'{port}:{target}')]
    flags += ['--mount', f'{shared}:/mnt/shared', '--mount', f'{shared}:/mnt/read-only:ro']
    flags += ['--mount', f'{shared}:/etc/ssl']  # it covers a mount of the node's own
    devices = {'name': 'gpu', 'files': ['/dev/ptmx:/dev/gpu{index}'], 'mounts': [f'{shared}:/opt/gpu:ro']}
    (folder / 'devices.yaml').write_text(json.dumps([devices]))
    for made in _cluster(user, folder, base, *PRIVATE, *flags, '--devices', str(folder / 'devices.yaml')):
        made.published = published
        yield made


class Pods(World):
    """A namespace whose pods run images of the test registry. `image` names a recipe, or is a whole reference."""

    def __init__(self, world, machine, registry):
        super().__init__(world.client, world.namespace)
        self.machine = machine
        self.registry = registry
        self.is_traced = TRACED_ROW_START in machine.printed
        self.single_user = 'a single user id in each container' in machine.printed and not self.is_traced

    async def create(self, name, *command, image='shell', **spec):
        return await super().create(name, *command, image=image if '/' in image else self.registry.image(image), **spec)

    async def script(self, text, name='p', **spec):
        """The lines that a shell script prints."""
        await self.create(name, 'sh', '-c', f'exec 2>&1; {text}', **spec)
        pod = await self.until(name, lambda p: p['status'].get('phase') in {'Succeeded', 'Failed'})
        assert 'StartError' not in str(pod['status']), pod['status']['containerStatuses']
        return (await self.logs(name)).splitlines()

    async def ready(self, name):
        pod = await self.until(name, lambda p: condition(p, 'Ready') == 'True' or p['status'].get('phase') == 'Failed')
        assert pod['status']['phase'] != 'Failed', (pod['status'], await self.logs(name))
        return pod

    async def idle(self, name='p', **spec):
        await self.create(name, 'sh', '-c', 'trap exit TERM; sleep 600 & wait', **spec)
        return await self.ready(name)

    def host_path(self):
        """A new directory of the machine that a `hostPath` reaches under the same name."""
        return tempfile.mkdtemp(dir=self.machine.host_paths)

    def kubectl(self, *words, **more):
        return self.machine.kubectl('-n', self.namespace, *words, **more).stdout

    def sh(self, pod, text, *flags):
        return self.kubectl('exec', pod, *flags, '--', 'sh', '-c', text).strip()

    def uid_of(self, pod, pid):
        """The uid that a process sees for itself. With one id, only another user than root sees it, by gosu."""
        reader = 'gosu 1 ' if self.single_user else ''
        return int(self.sh(pod, f'{reader}grep Uid /proc/{pid}/status').split()[1])

    async def event(self, reason, saying='', *, of_node=False):
        """Wait for an event with this reason whose message contains `saying`, and return the message.

        The agent repeats a failed step, and its first failure can be another one: a controller has yet to write.
        """
        seen = []
        namespace = 'default' if of_node else self.namespace
        watch = self.client.watch(EVENTS, namespace, resource_version='', field_selector=f'reason={reason}')
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WITHIN_S):
                async for event in watch:
                    if event.type == 'ADDED':
                        seen.append(event.object['message'])
                        if saying in seen[-1]:
                            return seen[-1]
        pytest.fail(f'no event {reason} says {saying!r}; those with this reason say {seen}')


@pytest.fixture
async def pods(machine, registry):
    async with open_world(machine) as world:
        yield Pods(world, machine, registry)


@pytest.fixture
async def private_pods(private_machine, registry):
    async with open_world(private_machine) as world:
        yield Pods(world, private_machine, registry)


@pytest.fixture(scope='package')
def loopback_machine(request, user, registry, tmp_path_factory, port_bases):
    """A cluster with loopback addresses, even if `machine` is private."""
    if IS_PRIVATE:
        yield from _cluster(user, tmp_path_factory.mktemp(f'loopback-{user}'), next(port_bases), *LOOPBACK)
    else:
        yield request.getfixturevalue('machine')


@pytest.fixture
async def loopback_pods(loopback_machine, registry):
    async with open_world(loopback_machine) as world:
        yield Pods(world, loopback_machine, registry)
