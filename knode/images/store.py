"""Resolves `image:` on this node to a host program, a Python environment, an OCI image or a stand-in.

An OCI image that is on the node always wins over a stand-in. If the registry is the first source, a stand-in runs only
when the registry is unreachable or the kernel cannot run OCI images. Without the catalogue among the sources none runs,
until the Node gets `STAND_INS_ANNOTATION`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field, replace
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

import structlog

from kcore.contracts.programs import STAND_INS_ANNOTATION
from kcore.env import Env
from kcore.meta.objects import Obj, annotations_of
from kcore.tasks import start_detached
from knode.images import catalogue
from knode.images.arrivals import Arrivals
from knode.images.catalogue import NAMED, Image
from knode.images.environments import ID_PREFIX, VENV_SCHEME, Capabilities, Environments
from knode.images.reference import parse_reference
from knode.images.registry.keyring import Keyring
from knode.images.registry.progress import Progress
from knode.node.errors import ImageError, InvalidImageName, RegistryRefused
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause

if TYPE_CHECKING:
    from knode.images.registry.images import RegistryImages

log = structlog.get_logger('knode.images')

Source = Literal['registry', 'catalogue']
InUse = Callable[[], Collection[str] | None]
"""Returns the `Image.id`s that the node's pods use, or None while a restarted agent is still recovering its pods."""
LISTED_MAX = 50
"""Most images listed in the node's status. This is the kubelet's default."""
OFFER = (
    'Use `kctl image load`, or let local programs stand in for well-known images: '
    f'`kctl annotate nodes --all {STAND_INS_ANNOTATION}=true` (for a new cluster, --image-sources catalogue)'
)
"""Follows the error of a pull whose name the catalogue has."""


async def _no_logins() -> Keyring:
    return Keyring()


@dataclass(frozen=True, slots=True)
class PullSecrets:
    """A pod's image pull secrets. Pods with the same secrets and the same image share a pull."""

    namespace: str = ''
    names: tuple[str, ...] = ()
    read: Callable[[], Awaitable[Keyring]] = field(default=_no_logins, compare=False)


@dataclass(frozen=True, slots=True)
class ImageOnDisk:
    """An image that takes disk space."""

    id: str
    size_bytes: int
    tags: tuple[str, ...] = ()
    digests: tuple[str, ...] = ()
    pinned: bool = False
    """Whether garbage collection skips the image."""

    @property
    def ids(self) -> set[str]:
        """Every `Image.id` that refers to this image."""
        return {self.id, *self.digests}


@dataclass(slots=True, eq=False)
class ImagePull:
    """A running pull of an image, or build of a `venv:` image. Times are monotonic seconds."""

    reference: str
    asked_s: float
    began_s: float = 0.0
    """When the pull began; 0 while it waits for another pull."""
    ended_s: float = 0.0
    progress: Progress = field(default_factory=Progress)
    notice: str = ''
    """Why the result is a stand-in."""
    waiters: int = 0
    task: asyncio.Task[Image] = field(init=False)

    def release(self) -> None:
        """Stop waiting. The last waiter cancels the pull."""
        self.waiters -= 1
        if not self.waiters:
            self.task.cancel()

    def status(self) -> str:
        if self.reference.startswith(VENV_SCHEME):
            return 'installing the requirements'
        if not self.began_s:
            return 'waiting for another pull'
        return str(self.progress) if self.progress.total else 'waiting for the registry'


class ImageStore:
    """All images of one node, and the pulls that are under way."""

    def __init__(
        self,
        env: Env,
        root: Path,
        *,
        registry: RegistryImages | None = None,
        sources: tuple[Source, ...] = ('catalogue',),
        at_once: int = 1,
        shared: Path | None = None,
        refuses_stand_ins: bool = False,
    ) -> None:
        """Open the images of a node.

        root:     this node's own directory.
        at_once:  limit of concurrent pulls from registries; 0 for no limit.
        shared:   the directory that holds the images, if it is not `root`.
        """
        self._env = env
        self._configured = sources
        self._refuses_stand_ins = refuses_stand_ins
        self.node: Callable[[], Obj | None] = lambda: None
        """Returns the Node object; None while it is not known."""
        self.directory = shared or root
        self.environments = Environments(env, root, self.directory / 'environments')
        self.registry = registry
        self.arrivals = Arrivals(self._offer)
        self._turns = asyncio.Semaphore(at_once or 1_000_000)
        self._pulls: dict[ImagePull, tuple[str, PullSecrets, bool, Capabilities]] = {}
        self._used: dict[str, float] = {}
        """Monotonic second of the last use, by `Image.id`."""

    @property
    def _sources(self) -> tuple[Source, ...]:
        others: tuple[Source, ...] = ('registry',) if 'registry' in self._configured else ()
        if self._refuses_stand_ins:
            return others
        node = self.node()
        is_asked = node is not None and annotations_of(node).get(STAND_INS_ANNOTATION) == 'true'
        return ('catalogue', *others) if is_asked else self._configured

    @property
    def _prefers_stand_ins(self) -> bool:
        return self._sources[:1] == ('catalogue',)

    async def prepare(self, unfit: str = '') -> None:
        """Find out whether OCI images work. unfit: why a container cannot have its own root; empty if it can."""
        if self.registry is None:
            return
        self.registry.unfit = unfit
        if 'registry' in self._sources or self.registry.records.all():
            await self.registry.prepare()
            log.info('images', sources=self._sources, refusal=str(self.registry.refusal or ''))

    @property
    def refusal(self) -> ImageRefusal | None:
        """Why this node pulls no images from registries; None if it does."""
        if self.registry is None or 'registry' not in self._sources:
            return ImageRefusal(RefusalCause.NO_REGISTRY)
        return self.registry.refusal

    async def close(self) -> None:
        await self.arrivals.close()
        tasks = [pull.task for pull in self._pulls]
        if tasks:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        if self.registry is not None:
            await self.registry.close()

    def find(self, reference: str, *, stand_in: bool = True) -> Image | None:
        """The image, if it is here; None if it has to be pulled first. Raises InvalidImageName and ImageError."""
        if catalogue.is_program(reference):
            return catalogue.program(reference)
        if reference.startswith(VENV_SCHEME):
            return self.environments.find(reference)
        image = self.registry.find(parse_reference(reference)) if self.registry is not None else None
        if image:
            return image
        lost = self.registry is not None and self.registry.is_incomplete(parse_reference(reference))
        if stand_in and self._prefers_stand_ins and not lost:
            image = catalogue.stand_in(reference)
        if image:
            return image
        if 'registry' in self._sources or self.is_hosted(reference):
            return None
        others = f', host:/path, py://module:function or one of {", ".join(sorted(NAMED))}' if stand_in else ''
        if not self._sources:
            others = ', since a strict run uses no stand-ins'
        remedy = f'use `kctl image load`{others}'
        raise ImageError(f'image "{reference}" not found: this node asks no registry (--image-sources); {remedy}')

    def _offer(self, reference: str) -> str:
        """A text that changes when an image of this name is loaded or pushed, or when stand-ins are asked for."""
        try:
            hosted = (
                self.registry.hosted(parse_reference(reference))
                if self.registry and self.is_hosted(reference)
                else None
            )
            pushed = hosted.pushed(parse_reference(reference)) if hosted else ''
            image = self.find(reference, stand_in=False)
        except ImageError, OSError:  # the pod's own attempt reports it
            return ''
        return pushed + (image.id if image else '') + ('catalogue' if self._prefers_stand_ins else '')

    async def verify(self, reference: str) -> str:
        """Check the image's files before `find`; see `RegistryImages.verify`. Raises ImageError, OSError."""
        if self.registry is None or catalogue.is_program(reference) or reference.startswith(VENV_SCHEME):
            return ''
        try:
            return await self.registry.verify(parse_reference(reference))
        except InvalidImageName:  # `find` reports it
            return ''

    def is_hosted(self, reference: str) -> bool:
        """Whether a name is at the cluster's own image registry, which is used whatever the image sources are."""
        try:
            return self.registry is not None and self.registry.is_own(parse_reference(reference))
        except InvalidImageName:
            return False

    def is_pulled(self, reference: str, *, stand_in: bool = True) -> bool:
        """Whether `imagePullPolicy: Always` contacts a registry for this name."""
        if self.is_hosted(reference):
            return True
        if 'registry' not in self._sources or catalogue.is_program(reference) or reference.startswith(VENV_SCHEME):
            return False
        return self._sources[0] == 'registry' or not stand_in or catalogue.stand_in(reference) is None

    def pull(
        self,
        reference: str,
        secrets: PullSecrets = PullSecrets(),
        *,
        stand_in: bool = True,
        capabilities: Capabilities = None,
    ) -> ImagePull:
        """Start a pull, or join an equal one. Its task raises ImageError. Call `release` to stop waiting for it."""
        key = reference, secrets, stand_in, capabilities
        pull = next((pull for pull, other in self._pulls.items() if other == key and pull.waiters), None)
        if pull is None:
            pull = ImagePull(reference, self._env.clock.monotonic())
            pull.task = start_detached(f'pull {reference}', self._pull(pull, secrets, stand_in, capabilities))
            pull.task.add_done_callback(partial(self._pulls.pop, pull))
            self._pulls[pull] = key
        pull.waiters += 1
        return pull

    async def _pull(
        self, pull: ImagePull, secrets: PullSecrets, may_stand_in: bool, capabilities: Capabilities
    ) -> Image:
        try:
            if pull.reference.startswith(VENV_SCHEME):
                pull.began_s = pull.asked_s
                image = await self.environments.build(pull.reference, capabilities)
            else:
                image = await self._fetch(pull, secrets, may_stand_in and not self._refuses_stand_ins)
        finally:
            pull.ended_s = self._env.clock.monotonic()
        self.touch(image.id)
        return image

    async def _fetch(self, pull: ImagePull, secrets: PullSecrets, may_stand_in: bool) -> Image:
        if self.registry is not None and self.is_hosted(pull.reference):  # it waits for no download
            pull.began_s = pull.asked_s
            return await self.registry.pull(parse_reference(pull.reference), Keyring(), pull.progress)
        if self.registry is None or 'registry' not in self._sources:
            raise ImageError('this node asks no registry (--image-sources)')
        reference = parse_reference(pull.reference)
        stand_in = catalogue.stand_in(pull.reference) if may_stand_in else None
        why = await self.registry.why_not(reference) if stand_in is not None and 'catalogue' in self._sources else ''
        if stand_in is not None and why:
            log.warning('using a stand-in', image=pull.reference, why=why)
            pull.began_s = pull.asked_s
            pull.notice = why
            return replace(stand_in, is_fallback=True)
        async with self._turns:
            pull.began_s = self._env.clock.monotonic()
            try:
                return await self.registry.pull(reference, await secrets.read(), pull.progress)
            except ImageError as e:
                is_unknown = isinstance(e, RegistryRefused) and e.status == HTTPStatus.NOT_FOUND
                if stand_in is None or is_unknown:
                    raise
                raise ImageError(f'{e}. {OFFER}') from e

    def kept(self) -> list[ImageOnDisk]:
        images = [ImageOnDisk(f'{ID_PREFIX}{name}', size) for name, size in self.environments.built().items()]
        stored = self.registry.records.all() if self.registry is not None else ()
        return images + [
            ImageOnDisk(i.id, i.size_bytes, i.tags, i.digests, pinned=i.loaded and bool(i.tags)) for i in stored
        ]

    def touch(self, image_id: str) -> None:
        self._used[image_id] = self._env.clock.monotonic()

    def last_used(self, image: ImageOnDisk) -> float:
        """The monotonic time of the image's last use.

        One from before the agent's start counts as used when first seen.
        """
        if image.ids.isdisjoint(self._used):
            self.touch(image.id)
        return max(self._used[image_id] for image_id in image.ids & self._used.keys())

    async def remove(self, image: ImageOnDisk) -> int:
        """Remove an image that no container uses. Returns the bytes freed. Raises OSError, ImageError."""
        if self.registry is None or image.id.startswith(ID_PREFIX):
            freed = await self.environments.remove(image.id.removeprefix(ID_PREFIX))
        else:
            freed = await self.registry.remove(image.id)
        for image_id in image.ids:
            self._used.pop(image_id, None)
        return freed

    async def sweep(self) -> int:
        """Remove what failed pulls left behind. Returns the bytes freed. Raises OSError, ImageError."""
        return await self.registry.sweep() if self.registry is not None else 0

    def listed(self) -> list[dict[str, Any]]:
        """`status.images` of the node, the largest first."""
        images = [([*image.digests, *image.tags] or [image.id], image.size_bytes) for image in self.kept()]
        images.sort(key=lambda image: -image[1])
        if self._prefers_stand_ins:
            images += [([f'docker.io/library/{name}:latest', name], 0) for name in sorted(NAMED)]
        return [{'names': names, 'sizeBytes': size} for names, size in images[:LISTED_MAX]]
