"""The images that this node has from registries, and how it gets more."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

import structlog

from kcore.env import Env
from kcore.http import session
from knode import userns
from knode.errors import ImageError
from knode.images.catalogue import Image, ListedImage
from knode.images.layers.store import LayerStore
from knode.images.registry.client import Web
from knode.images.registry.hosts import Hosts
from knode.images.registry.keyring import Keyring, of_machine
from knode.images.registry.puller import Progress, Puller
from knode.images.registry.reach import Reach
from knode.images.registry.records import Records, StoredImage
from knode.images.registry.reference import Reference

log = structlog.get_logger('knode.images')

READ_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class Place:
    """root: directory that the nodes of one machine may share; node: unique among them."""

    root: Path
    node: str
    architecture: str
    hosts: Hosts
    home: Path
    """Where `docker login` of the agent's user leaves its credentials."""


class RegistryImages:
    def __init__(self, env: Env, place: Place) -> None:
        self._env, self._place = env, place
        self._records = Records(env, place.root, place.node)
        self._reach = Reach(env, place.hosts)
        self._puller: Puller | None = None
        self.refusal = 'it is still finding out whether it can unpack images'
        """Why this node can run no image from a registry; empty: it can."""
        self._used: dict[str, float] = {}
        """Wall seconds of the last use, by image id."""

    async def prepare(self) -> None:
        """Find out what the kernel allows, by doing it."""
        ids = await self._env.disk.offload(userns.available)
        if ids is None:
            self.refusal = f'the kernel gives user {os.geteuid()} no user namespace'
            return
        self._env.disk.mkdir(self._place.root)
        store = LayerStore(self._env, self._place.root, self._place.node, ids)
        try:
            await store.prepare()
        except ImageError as e:
            self.refusal = f'the kernel stacks no layers in {self._place.root}: {e}'
            return
        self._records.load()
        http = session(self._env, auto_decompress=False, read_bufsize=READ_BYTES)
        web = Web(self._env, self._place.hosts, http)
        self._puller = Puller(web, store, self._records, self._place.architecture)
        self.refusal = ''

    async def close(self) -> None:
        if self._puller is not None:
            await self._puller.web.http.close()

    def find(self, reference: Reference) -> Image | None:
        """One that is here."""
        stored = self._records.find(reference)
        return None if stored is None or self._puller is None else self._image(reference, stored)

    async def pull(self, reference: Reference, keyring: Keyring, progress: Progress) -> Image:
        """Raises ImageError."""
        if self._puller is None:
            raise ImageError(f'this node runs no images from registries: {self.refusal}')
        whole = keyring + of_machine(self._env, self._place.home)
        stored = await self._puller.pull(reference, whole, progress)
        return self._image(reference, stored)

    async def why_not(self, reference: Reference) -> str:
        """Why something else may run in its place: the kernel refuses, or no registry can be reached. Empty: it may
        not, as where the real image has ever been here."""
        if self._records.known(reference):
            return ''
        return self.refusal or await self._reach.why_not(reference.host)

    # --- what there is

    def all(self) -> tuple[StoredImage, ...]:
        return self._records.all()

    def listed(self) -> list[ListedImage]:
        return [ListedImage((*i.digests, *i.tags) or (i.id,), i.size_bytes) for i in self.all()]

    def used(self) -> dict[str, float]:
        """When each image was last in use, in wall seconds; one of an earlier agent is new to this one."""
        for image in self.all():
            if image.id not in self._used:
                self.touch(image.id)
        return {image.id: self._used[image.id] for image in self.all()}

    def touch(self, image_id: str) -> None:
        self._used[image_id] = self._env.clock.wall().timestamp()

    async def remove(self, image_id: str) -> int:
        """An image that nobody uses. Returns the bytes that are free again. Raises ImageError."""
        self._records.drop(image_id)
        self._used.pop(image_id, None)
        return await self.sweep()

    async def sweep(self) -> int:
        """Remove layers that no image of any node has. Raises ImageError."""
        if self._puller is None:
            return 0
        try:
            return await self._puller.store.sweep(self._records.chains_in_use)
        except ValueError as e:
            raise ImageError(f'it is not known which layers are in use: {e}') from e

    def _image(self, reference: Reference, stored: StoredImage) -> Image:
        assert self._puller is not None
        self.touch(stored.id)
        config, digest = stored.config, next((d for d in stored.digests if d.startswith(f'{reference.name}@')), '')
        return Image(
            str(reference), digest or stored.id, config.entrypoint, config.cmd, config.env, stored.size_bytes,
            layers=tuple(str(self._puller.store.path(chain)) for chain in reversed(stored.chain)),
            user=config.user, cwd=config.cwd, stop_signal=config.stop_signal, digest=digest.partition('@')[2],
            volumes=config.volumes,
        )  # fmt: skip
