"""The user's local images: those in the builder's cache that were built, pulled, loaded or tagged."""

from __future__ import annotations

import asyncio
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO, TYPE_CHECKING

from kcore import presence
from kcore.env import Env
from knode.images.archive import ArchivedImage, open_archive
from knode.images.reference import DOCKER_HUB, Reference, parse_reference
from knode.node.errors import InvalidImageName
from kubeling.build import cache as caches
from kubeling.build import images
from kubeling.build.errors import BuildError, errors_at_line
from kubeling.build.images import Entry, Image
from kubeling.build.platforms import Platform
from kubeling.build.progress import Progress
from kubeling.build.registries import Registries

if TYPE_CHECKING:
    from kubeling.build.remote import Remote

_ID = re.compile(r'(?:sha256:)?([0-9a-f]{4,64})')


class NoSuchObject(BuildError):
    """No image, container or network has a name or an id."""


def parse_image_name(text: str) -> Reference:
    """Parse an image's name. Raises BuildError, without the kubelet's words."""
    try:
        return parse_reference(text)
    except InvalidImageName as e:
        why = str(e).rpartition('": ')[2]
        raise BuildError(f'"{text}" is not a valid repository/tag: {why}') from None


def short_image_name(name: str) -> str:
    """A full name as Docker shows it: `nginx:1` for `docker.io/library/nginx:1`."""
    return re.sub(rf'^{re.escape(DOCKER_HUB)}/(library/(?=[^/]*$))?', '', name)


@contextmanager
def opened(env: Env, registries: Registries, *, quiet: bool = False) -> Iterator[LocalImages]:
    """Open the local images. Each failure of the block becomes a BuildError."""
    with errors_at_line(0), caches.opened(env) as cache:
        try:
            yield LocalImages(cache, registries, Progress(env.clock, quiet=quiet))
        finally:
            if presence.exists(cache.drafts):
                shutil.rmtree(cache.drafts)


@dataclass(frozen=True, slots=True)
class LocalImages:
    """The operations on local images. A `text` is a name, an id or the beginning of one."""

    cache: caches.BuildCache
    registries: Registries
    progress: Progress

    @property
    def remote(self) -> Remote:
        return self.registries.client(self.cache, self.progress)

    def find(self, text: str) -> Entry:
        """The image, with the name if the text is one. Raises NoSuchObject."""
        prefix = _ID.fullmatch(text)
        name = None if prefix and len(prefix[1]) == 64 else parse_image_name(text)
        image = images.find(self.cache, name) if name else None
        if image:
            return Entry(name, image)
        entries = images.list_images(self.cache)
        if prefix:
            entries = [entry for entry in entries if entry.image.id.startswith(f'sha256:{prefix[1]}')]
        else:
            entries = [entry for entry in entries if name and entry.pinned == name.key]
        if len({entry.image.id for entry in entries}) > 1:
            raise BuildError(f'several images have an id that begins with {text}')
        if not entries:
            raise NoSuchObject(f'No such image: {text}')
        return Entry(None, entries[0].image)

    def entries_of(self, text: str) -> list[Entry]:
        """An image under each of its names."""
        found = self.find(text)
        return [entry for entry in images.list_images(self.cache) if entry.image.id == found.image.id] or [found]

    def tag(self, text: str, target: str) -> None:
        name = parse_image_name(target)
        if name.digest:
            raise BuildError('refusing to create a tag with a digest reference')
        known, image = self.find(text)
        is_same_repository = known is not None and known.name == name.name
        images.keep(self.cache, image if is_same_repository else replace(image, pulled_as=''), name)

    def remove(self, text: str, *, force: bool) -> list[str]:
        """Remove a name, or all names of an id, and return Docker's report. The layers stay in the cache."""
        found = self.find(text)
        every = self.entries_of(text)
        removed = [found] if found.name else every
        if len({entry.name.name for entry in removed if entry.name}) > 1 and not force:
            raise BuildError(f'unable to delete {text} (must be forced) - image is referenced in multiple repositories')
        for entry in removed:
            images.forget(self.cache, entry)
        lines = [f'Untagged: {short_image_name(entry.name.key)}' for entry in removed if entry.name]
        return [*lines, f'Deleted: {found.image.id}'] if len(removed) == len(every) else lines

    def save(self, texts: Sequence[str], out: IO[bytes], platform: str) -> None:
        """Write images to one archive. A repository without a tag stands for all its tags."""
        entries = [entry for text in texts for entry in self.tags_of(text) or [self.find(text)]]
        self.cache.verify(layer.digest for entry in entries for layer in entry.image.layers)
        named: dict[Image, list[Reference]] = {}
        for name, image in dict.fromkeys(entries):
            _check_platform(image, platform)
            names = named.setdefault(replace(image, pulled_as=''), [])
            if name and not name.digest:
                names.append(name)
        images.write_archive(self.cache, named, out)

    def tags_of(self, repository: str) -> list[Entry]:
        """The tagged images of a repository; none if the text is no bare repository."""
        return [
            Entry(name, image)
            for name, image in images.list_images(self.cache)
            if name and name.tag and short_image_name(name.name) == short_image_name(repository)
        ]

    def load(self, source: Path | IO[bytes]) -> list[Entry]:
        """Add the images of an archive. Of several platforms it takes that of this machine."""
        loaded: list[Entry] = []
        with open_archive(source) as found:
            groups: dict[object, list[ArchivedImage]] = {}
            for archived in found:
                groups.setdefault(archived.names or archived.digest or archived.config_text, []).append(archived)
            for platforms in groups.values():
                image = images.copied(self.cache, platforms, Platform.own())
                loaded += [Entry(parse_image_name(text), image) for text in platforms[0].names] or [Entry(None, image)]
        for name, image in loaded:
            images.keep(self.cache, image, name)
        return loaded

    def pull(self, name: Reference, platform: str) -> tuple[Image, bool]:
        """Pull an image. Returns it, and whether the name had another image or none."""
        before = images.find(self.cache, name)
        with self.progress.step(f'pulling {name}'):
            image = asyncio.run(self.remote.pull(name, Platform.parse(platform, Platform.own())))
        images.keep(self.cache, image, name)
        return image, before is None or before.id != image.id

    def push(self, name: Reference, platform: str) -> bytes:
        """Push an image to the registry in its name, and return its manifest there."""
        if name.digest:
            raise BuildError('cannot push a digest reference')
        image = images.find(self.cache, name)
        if image is None:
            raise NoSuchObject(f'An image does not exist locally with the tag: {short_image_name(str(name))}')
        _check_platform(image, platform)
        with self.progress.step(f'pushing {name}'):
            return asyncio.run(self.remote.push(image, name))


def _check_platform(image: Image, wanted: str) -> None:
    actual = Platform.from_document(image.document)
    if wanted and not Platform.parse(wanted, Platform.own()).runs(actual):
        raise BuildError(f'the image is for {actual}, and not for {wanted}')
