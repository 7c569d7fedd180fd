"""A node's images without the node: a store, its records and a puller."""

import os
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp
import pytest

from kcore.env import Env
from knode.images.layers.store import LayerStore
from knode.images.reference import parse_reference
from knode.images.registry.cache import PullCache
from knode.images.registry.client import RegistrySession
from knode.images.registry.hosts import Hosts
from knode.images.registry.installer import Installer
from knode.images.registry.keyring import Keyring
from knode.images.registry.progress import Progress
from knode.images.registry.puller import Puller
from knode.images.registry.records import Records
from knode.images.registry.routes import add_routes
from knode.node.linux.userns import UserIdMode
from tests.support.registry.content import Content
from tests.support.registry.server import RegistryServer

KINDS = (UserIdMode.SINGLE, UserIdMode.TRACED, pytest.param(UserIdMode.ROOT, marks=pytest.mark.needs('root')))


@pytest.fixture
def served():
    """A registry of this test alone."""
    with RegistryServer(Content()) as registry:
        yield registry


@dataclass
class Node:
    root: object
    ids: UserIdMode = UserIdMode.ROOT if os.geteuid() == 0 else UserIdMode.SINGLE
    name: str = 'node-1'
    hosts: Hosts = field(default_factory=Hosts)
    pull_cache: Path | None = None

    async def __aenter__(self):
        env = Env.real()
        self.store = LayerStore(env, self.root, self.name, self.ids)
        await self.store.prepare()
        self.records = Records(env, self.root, self.name)
        self.records.load()
        self.http = aiohttp.ClientSession(auto_decompress=False)
        add_routes(self.http.connector, None)
        cache = self.pull_cache and PullCache.open(env, self.pull_cache)
        web = RegistrySession(env, self.hosts, self.http)
        self.puller = Puller(web, Installer(self.store, self.records), 'amd64', cache)
        return self

    async def __aexit__(self, *_):
        await self.http.close()

    async def pull(self, reference, keyring=None, progress=None):
        return await self.puller.pull(parse_reference(reference), keyring or Keyring(), progress or Progress())

    def files(self, image):
        """What a container would see of plain files: name → content. The topmost layer wins, removed ones are gone."""
        found = {}
        for chain in reversed(image.chain):
            top = self.store.path(chain)
            for directory, _, names in os.walk(top):
                for name in names:
                    path = os.path.join(directory, name)
                    found.setdefault(os.path.relpath(path, top), path)
        return {name: path for name, path in found.items() if os.path.islink(path) or os.path.isfile(path)}


@pytest.fixture
async def node(tmp_path):
    async with Node(tmp_path / 'images') as made:
        yield made


@pytest.fixture(params=KINDS)
async def any_node(tmp_path, request):
    """A node for each kind of user ids. Root may also take a single id, as an ordinary user has."""
    async with Node(tmp_path / 'images', request.param) as made:
        yield made
