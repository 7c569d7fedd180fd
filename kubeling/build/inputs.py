"""What steps read besides the layers below them: images, the files of contexts and stages, and downloads."""

from __future__ import annotations

import asyncio
import os
import posixpath
import shutil
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import unquote, urlsplit

from knode.images.reference import Reference, parse_reference
from knode.node.linux import host
from kubeling.build import credentials, images
from kubeling.build.cache import BuildCache, key_of
from kubeling.build.errors import BuildError
from kubeling.build.forks import isolated
from kubeling.build.images import Image, Layer
from kubeling.build.layers import Trees
from kubeling.build.platforms import Platform
from kubeling.build.progress import Progress
from kubeling.build.registries import Registries
from kubeling.build.sandbox import BuildSandbox
from kubeling.build.sources import Digests, OpenDirectory, Pick, Source
from kubeling.build.steps import Context, Download, Files, Inline, Stage

if TYPE_CHECKING:
    from kubeling.build.remote import Remote


class Input(NamedTuple):
    """The files of one source of a step."""

    digest: str
    """A hash of the files' names, modes, owners and contents."""
    picks: Callable[[], list[Pick]]
    """A function that returns the files. Call it only in a child process of `forks.isolated`."""


class Inputs:
    """Finds the images and files that the steps of a build read. Methods raise BuildError, ImageError and OSError."""

    def __init__(
        self, cache: BuildCache, sandbox: BuildSandbox, registries: Registries, progress: Progress, stack: ExitStack
    ) -> None:
        """Prepare to read the inputs of one build.

        stack: closes the directories that are opened here.
        """
        self._cache = cache
        self._sandbox = sandbox
        self._registries = registries
        self._progress = progress
        self._stack = stack
        self._contexts: dict[Context, tuple[Source, Digests]] = {}

    @cached_property
    def remote(self) -> Remote:
        return self._registries.client(self._cache, self._progress)

    def image(self, source: str | Path, platform: Platform) -> Image:
        """The image of an archive, or one that was built with this name, or else that of the registry."""
        if isinstance(source, Path):
            return images.from_archive(self._cache, source, platform)
        name = parse_reference(source)
        if self._registries.always_pull:
            return self._pull(name, platform)
        own = images.find(self._cache, name)
        if own and platform.runs(Platform.from_document(own.document)):
            return own
        known = images.find(self._cache, name, platform)
        if known is None:
            return self._pull(name, platform)
        return known if name.digest else self._refreshed(name, platform, known)

    def _refreshed(self, name: Reference, platform: Platform, known: Image) -> Image:
        """The image that a tag names now. The cached one is used if it is current, or if no registry answers."""
        try:
            digest = asyncio.run(self.remote.current_digest(name))
        except BuildError as e:
            self._progress.warn(f'{name} is taken from the cache, and may be out of date: {e}')
            return known
        return known if digest == known.pulled_as else self._pull(name, platform)

    def _pull(self, name: Reference, platform: Platform) -> Image:
        with self._progress.step(f'pulling {name}'):
            image = asyncio.run(self.remote.pull(name, platform))
        images.keep(self._cache, image, name, platform)
        return image

    def of(self, source: Files | Inline | Download, layers_of: Callable[[Stage], Sequence[Layer]]) -> Input:
        if isinstance(source, Inline):
            data = os.fsencode(source.text)
            return self._file(source.name, key_of(source.text), lambda path: _write(path, data), unpack=False)
        if isinstance(source, Download):
            return self._download(source)
        if isinstance(source.origin, Context):
            return self._of_context(source, source.origin)
        return self._of_stage(source, layers_of(source.origin))

    def _of_context(self, files: Files, context: Context) -> Input:
        key = key_of('context', str(context.directory))
        if context not in self._contexts:
            root = os.open(context.directory, os.O_PATH | os.O_DIRECTORY)
            self._stack.callback(os.close, root)
            self._contexts[context] = Source(OpenDirectory(root), context.ignored), Digests(self._cache.recall(key))
        source, digests = self._contexts[context]
        digests.now_ns = int(self._cache.env.clock.wall().timestamp() * 1e9)
        picks = source.pick(files)
        digest = digests.of_picks(picks)
        if digests.changed:
            self._cache.record(key, digests.saved())
        for warning in credentials.warnings(digests.recognised):
            self._progress.warn(warning)
        return Input(digest, lambda: picks)

    def _of_stage(self, files: Files, layers: Sequence[Layer]) -> Input:
        def picks() -> list[Pick]:
            return Trees(self._cache, self._sandbox.form).source(layers).pick(files)

        wanted = files.pattern, files.exclude, files.parents, files.wildcards
        key = key_of('stage', self._sandbox.ids, [layer.diff_id for layer in layers], wanted)
        digest = self._cache.recall(key).get('digest')
        if not digest:
            digest = isolated(self._sandbox.ids, lambda: Digests().of_picks(picks()))
            self._cache.record(key, {'digest': digest})
        return Input(digest, picks)

    def _download(self, source: Download) -> Input:
        key = key_of('url', source.url)
        known = self._cache.recall(key)
        if known and not self._cache.has_blob(known['digest'], known['size']):
            known = {}
        if not source.checksum or known.get('digest') != source.checksum:
            known = asyncio.run(self.remote.download(source.url, known))
            self._cache.record(key, known)
        if source.checksum not in {'', known['digest']}:
            raise BuildError(f'the download has the checksum {known["digest"]}, not {source.checksum}')

        def write(path: Path) -> None:
            self._cache.verify([known['digest']])
            shutil.copyfile(self._cache.blob(known['digest']), path)
            os.chmod(path, 0o600)
            os.utime(path, (known['mtime'],) * 2)

        name = unquote(urlsplit(source.url).path).replace('\0', '')
        return self._file(name, key_of(known['digest'], known['mtime']), write, unpack=source.unpack)

    def _file(self, path: str, digest: str, write: Callable[[Path], None], *, unpack: bool) -> Input:
        """A single file, which is written only if its step runs."""
        name = posixpath.basename(posixpath.normpath(f'/{path}')) or '__unnamed__'

        def picks() -> list[Pick]:
            directory = self._cache.draft()
            write(directory / 'file')
            [pick] = Source(OpenDirectory(os.open(directory, os.O_PATH))).pick(
                Files(Context(directory), 'file', unpack=unpack)
            )
            return [pick._replace(name=name)]

        return Input(key_of(name, digest, unpack), picks)


def _write(path: Path, data: bytes) -> None:
    host.replace_file(str(path), data, mode=0o644, sync=False)
