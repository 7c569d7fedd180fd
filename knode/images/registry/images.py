"""The OCI images of a node, pulled from registries or loaded from archives."""

from __future__ import annotations

import asyncio
import os
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import aiohttp

from kcore.env import Env, is_full
from kcore.network.http import session
from knode.images.catalogue import Image
from knode.images.layers.store import LayerStore
from knode.images.reference import Reference
from knode.images.registry.cache import PullCache
from knode.images.registry.client import RegistrySession
from knode.images.registry.dockerconfig import docker_logins
from knode.images.registry.hosts import Hosts
from knode.images.registry.installer import Installer
from knode.images.registry.keyring import Keyring
from knode.images.registry.progress import Progress
from knode.images.registry.puller import Puller
from knode.images.registry.reach import Reach
from knode.images.registry.records import Records, StoredImage
from knode.images.registry.routes import add_routes
from knode.network.netns.node import NodeNetwork
from knode.node.errors import ImageError
from knode.node.linux import userns
from knode.node.localhost import is_below_localhost
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause

if TYPE_CHECKING:
    from knode.images.registry.hosted import Hosted
    from knode.images.registry.sharing import RemoteRegistry

READ_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class ImageSettings:
    """Where a node stores and pulls images. root: the store, which nodes may share. node: a name unique among them."""

    root: Path
    node: str
    architecture: str
    hosts: Hosts
    docker_config: Path | None
    """Directory of Docker's config.json; None if the node uses no logins of its user."""
    network: NodeNetwork | None = None
    """The node's own network in a private cluster."""
    hosted: Hosted | None = None
    """The cluster's own registry, if it is on this machine."""
    remote: RemoteRegistry | None = None
    """The cluster's own registry, if it is on another machine."""
    login_file: Path | None = None
    """The node's own logins, beside those of its user."""
    pull_cache: Path | None = None
    """The directory of the pull cache. The images of the cluster's own registry never get there."""


class RegistryImages:
    """Finds, pulls, verifies and removes the OCI images of one node."""

    def __init__(self, env: Env, place: ImageSettings) -> None:
        self._env = env
        self.place = place
        self.records = Records(env, place.root, place.node)
        self.records.load()
        self._reach = Reach(env, place.hosts)
        self._installer: Installer | None = None
        self._http: aiohttp.ClientSession | None = None
        self._preparing = asyncio.Lock()
        self._prepared = False
        self.refusal: ImageRefusal | None = None
        """Why this node cannot run OCI images. Set by `prepare`."""
        self.unfit = ''
        """Why the runtime cannot give a container a root of its own."""

    async def prepare(self) -> None:
        """Test once whether this node can unpack and run images. On a full disk the next call repeats the test."""
        async with self._preparing:
            if self._prepared or self.refusal:
                return
            ids = await self._env.disk.offload(userns.in_use)
            if ids is None:
                self.refusal = ImageRefusal(RefusalCause.NO_USER_NAMESPACE, str(os.geteuid()))
                return
            if self.unfit:
                self.refusal = ImageRefusal(RefusalCause.NO_OWN_ROOT, self.unfit)
                return
            store = LayerStore(self._env, self.place.root, self.place.node, ids)
            try:
                await store.prepare()
                self._prepared = True
            except (OSError, ImageError) as e:
                if not (isinstance(e, OSError) and is_full(e)):
                    detail = f'{self.place.root}: {getattr(e, "strerror", e)}'
                    self.refusal = ImageRefusal(RefusalCause.NO_OVERLAY, detail)
                    return
            self._installer = Installer(store, self.records)
            await self._installer.convert_loaded()

    async def installer(self) -> Installer:
        """The image installer. Raises ImageError if this node cannot run OCI images."""
        await self.prepare()
        if self._installer is None or self.refusal:
            raise ImageError(f'this node runs no images from registries: {self.refusal}; see `kctl cluster status`')
        return self._installer

    async def close(self) -> None:
        if self._http is not None:
            await self._http.close()

    def find(self, reference: Reference) -> Image | None:
        """The image, if the node has it unpacked for its present kind of user ids."""
        stored = self.records.find(reference)
        if stored is None or self._installer is None or self._installer.missing(stored.chain):
            return None
        return _image(self._installer.store, reference, stored)

    def is_incomplete(self, reference: Reference) -> bool:
        """Whether the node had the image, and has lost layers of it."""
        stored = self.records.find(reference)
        return stored is not None and self._installer is not None and bool(self._installer.missing(stored.chain))

    def hosted(self, reference: Reference) -> Hosted | None:
        """The cluster's own image registry if the reference points to it; otherwise None."""
        hosted = self.place.hosted
        return hosted if hosted is not None and _local_name(reference) in hosted.hosts else None

    def is_own(self, reference: Reference) -> bool:
        """Whether the name is one of the cluster's own registry, on whichever machine that is."""
        own = self.place.hosted or self.place.remote
        return own is not None and _local_name(reference) in own.hosts

    async def verify(self, reference: Reference) -> str:
        """Check the image's files, once in the life of the agent. Returns any damage, with its repair."""
        stored = self.records.find(reference)
        if stored is None or self._installer is None or not await self._installer.store.verify(stored.chain):
            return ''
        repair = 'Repeat `kctl image load` for it' if stored.loaded else 'It is pulled again'
        return f'The files of image "{reference}" on this node were damaged. {repair}'

    async def pull(self, reference: Reference, keyring: Keyring, progress: Progress) -> Image:
        """Pull an image from its registry. Raises ImageError."""
        installer = await self.installer()
        place = self.place
        hosted = self.hosted(reference)
        if hosted:
            stored = await hosted.install(installer, reference, place.architecture, progress)
            return _image(installer.store, reference, stored)
        if place.remote and self.is_own(reference):
            async with session(self._env, auto_decompress=False, read_bufsize=READ_BYTES) as direct:
                puller = Puller(place.remote.session(self._env, direct), installer, place.architecture)
                return _image(installer.store, reference, await puller.pull(reference, keyring, progress))
        hosts = [endpoint.host for endpoint in place.hosts.endpoints(reference.host)]
        keyring += await docker_logins(self._env, place.docker_config, hosts, place.login_file)
        web = RegistrySession(self._env, place.hosts, self._session())
        cache = PullCache.open(self._env, place.pull_cache) if place.pull_cache else None
        puller = Puller(web, installer, place.architecture, cache)
        return _image(installer.store, reference, await puller.pull(reference, keyring, progress))

    async def why_not(self, reference: Reference) -> str:
        """The reason why a stand-in may replace this image, or nothing if it may not."""
        if self.records.known(reference):
            return ''
        return str(self.refusal) if self.refusal else await self._reach.why_not(reference.host)

    async def remove(self, image_id: str) -> int:
        """Remove an image that no container uses. Returns the bytes freed. Raises ImageError, OSError."""
        self.records.drop(image_id)
        return await self.sweep()

    async def sweep(self) -> int:
        """Remove the layers and downloads that no node needs. Returns the bytes freed. Raises ImageError, OSError."""
        return await self._installer.sweep() if self._installer is not None else 0

    def _session(self) -> aiohttp.ClientSession:
        if self._http is None:
            self._http = session(self._env, auto_decompress=False, read_bufsize=READ_BYTES)
            assert self._http.connector is not None
            add_routes(self._http.connector, self.place.network)
        return self._http


def _local_name(reference: Reference) -> str:
    """The host and port of an image's registry, with `localhost` in place of a name below it."""
    name, _, port = reference.host.rpartition(':')
    return f'localhost:{port}' if is_below_localhost(name) else reference.host


def _image(store: LayerStore, reference: Reference, stored: StoredImage) -> Image:
    config = stored.config
    pinned = next((name for name in stored.digests if name.startswith(f'{reference.name}@{reference.digest}')), '')
    return Image(
        str(reference),
        pinned or stored.id,
        config.entrypoint,
        config.cmd,
        config.env,
        stored.size_bytes,
        layers=tuple(str(store.path(chain)) for chain in reversed(stored.chain)),
        user=config.user,
        cwd=config.cwd,
        stop_signal=config.stop_signal,
        digest=pinned.partition('@')[2],
        volumes=config.volumes,
        logins=tuple(stored.logins.get(reference.name, ())),
    )
