"""The registry's repositories on disk. `knode.images.registry.hosted` describes the files.

Content is synced before the file that refers to it is written, so a crash leaves no reference to something missing.
No change spans an `await`, so the sweep never sees half of one. A damaged file counts as missing, and the next push
replaces it. All methods may raise OSError.
"""

import hashlib
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

import structlog

from kcore.env import Env
from kcore.statefile import Damaged, read_state, write_state
from kcore.tasks import DataLost
from knode.images.door.stored import Files
from kubeling.build.registry import documents
from kubeling.build.registry.documents import Document
from kubeling.build.registry.errors import Refusal

log = structlog.get_logger('kctl.registry')

VERSION = 1
Kind = Literal['tagged', 'named', 'part']
"""How a manifest is known: it has had a tag, it was pushed by digest alone, or it belongs to an index or a subject."""


@dataclass(frozen=True, slots=True)
class Stored:
    """A manifest of a repository, with the way in which it was pushed."""

    document: Document
    kind: Kind


class Storage:
    """Reads and writes the manifests, tags and blobs of the image registry."""

    def __init__(self, env: Env, root: Path) -> None:
        """Open or create the directory. Raises DataLost if a newer Kubeling version has written it."""
        self.env = env
        self.files = Files(env.disk, root)
        self._disk = env.disk
        self._intact: dict[str, tuple[int, int]] = {}
        """The inode and time of change of each blob whose digest this process has seen to be right."""
        try:
            if read_state(env.disk, root / 'version')['version'] > VERSION:
                raise DataLost(f'{root} was written by a newer release; use that one, or delete the directory.')
        except FileNotFoundError, Damaged:
            env.disk.mkdir(root / 'blobs')
            write_state(env.disk, root / 'version', {'version': VERSION})

    def repositories(self) -> list[str]:
        return sorted(name.replace('+', '/') for name in self._disk.listdir(self.files.root / 'repositories'))

    def tags(self, name: str) -> list[str]:
        """The repository's tags, sorted. A file with a leading dot is the draft of an interrupted write."""
        return [tag for tag in self._disk.listdir(self.files.repository(name) / 'tags') if not tag.startswith('.')]

    def manifests(self, name: str) -> Iterator[Stored]:
        for file in self._disk.listdir(self.files.repository(name) / 'manifests'):
            stored = self.manifest(name, f'sha256:{file}')
            if stored:
                yield stored

    def manifest(self, name: str, target: str) -> Stored | None:
        """The manifest with this tag or digest."""
        digest = self.files.digest(name, target)
        if not digest:
            return None
        with suppress(FileNotFoundError, Damaged, Refusal):
            entry = read_state(self._disk, self.files.entry(name, digest))
            document = documents.parse(self._disk.read(self.files.blob(digest)), entry['mediaType'])
            if document.digest == digest:
                return Stored(document, entry['kind'])
        log.warning('manifest is damaged', repository=name, digest=digest, repair='push the image again')
        return None

    def put_manifest(self, name: str, document: Document, tags: Sequence[str]) -> None:
        """Store a manifest under these tags. Raises Refusal if the repository lacks a blob that it names."""
        files = self.files
        needed = [
            (blob, files.link(name, blob.digest)) for blob in document.blobs if blob.digest not in document.foreign
        ]
        for part, path in (*needed, *((child, files.entry(name, child.digest)) for child in document.children)):
            if not (self._disk.exists(path) and self._disk.exists(files.blob(part.digest))):
                raise Refusal(400, 'MANIFEST_BLOB_UNKNOWN', f'{name} has no {part.digest}; push that first')
            size = files.blob(part.digest).stat().st_size
            if size != part.size:
                raise Refusal(400, 'MANIFEST_INVALID', f'{part.digest} has {size} bytes, not {part.size}')
        before = self.manifest(name, document.digest)
        self._disk.replace(files.blob(document.digest), document.text)
        kind: Kind = 'part' if document.subject else 'named'
        if tags:
            kind = 'tagged'
        elif before:
            kind = before.kind
        self._enter(name, document, kind)
        for digest in dict.fromkeys(child.digest for child in document.children):
            child = self.manifest(name, digest)
            if child and child.kind == 'named':
                self._enter(name, child.document, 'part')
        for tag in tags:
            self._note_use(name, tag)
            self._write(files.tag(name, tag), document.digest.encode())

    def delete_manifest(self, name: str, target: str) -> bool:
        """Delete a tag, or a manifest with its tags. Returns whether it was there."""
        is_tag = ':' not in target
        if not self._disk.exists(self.files.tag(name, target) if is_tag else self.files.entry(name, target)):
            return False
        if is_tag:
            self._note_use(name, target)
            self._disk.remove(self.files.tag(name, target))
            return True
        for tag in self.tags(name):
            if self.files.digest(name, tag) == target:
                self._disk.remove(self.files.tag(name, tag))
        self._disk.remove(self.files.entry(name, target))
        return True

    def _note_use(self, name: str, tag: str) -> None:
        """Reset the age of the manifest that is about to lose this tag."""
        digest = self.files.digest(name, tag)
        if digest:
            self._touch(self.files.entry(name, digest))

    async def blob(self, name: str, digest: str) -> Path | None:
        """The file of a repository's blob. A client that finds it here will not send it, so its age starts anew."""
        link = self.files.link(name, digest)
        file = self.files.blob(digest)
        try:
            self._touch(link)
            seen = _identity(file)
            if self._intact.get(digest) != seen:
                if await self.env.disk.offload(_digest_of, file) != digest:
                    log.warning('blob is damaged', repository=name, digest=digest, repair='push the image again')
                    return None
                self._intact[digest] = seen
        except FileNotFoundError:
            return None
        return file

    def put_blob(self, name: str, digest: str, upload: Path) -> None:
        """Move a synced file with this digest into the repository."""
        self._disk.mkdir(self.files.blob(digest).parent)
        self._disk.rename(upload, self.files.blob(digest))
        self._intact[digest] = _identity(self.files.blob(digest))
        self.link(name, digest)

    def link(self, name: str, digest: str) -> None:
        self._write(self.files.link(name, digest), b'')

    def delete_blob(self, name: str, digest: str) -> bool:
        link = self.files.link(name, digest)
        found = self._disk.exists(link)
        self._disk.remove(link)
        return found

    def remove_content(self, digest: str) -> None:
        self._disk.remove(self.files.blob(digest))
        self._intact.pop(digest, None)

    def _enter(self, name: str, document: Document, kind: Kind) -> None:
        entry = self.files.entry(name, document.digest)
        self._disk.mkdir(entry.parent)
        write_state(self._disk, entry, {'mediaType': document.media_type, 'kind': kind})
        self._touch(entry)

    def _write(self, path: Path, data: bytes) -> None:
        self._disk.mkdir(path.parent)
        self._disk.replace(path, data)
        self._touch(path)

    def _touch(self, path: Path) -> None:
        now = self.env.clock.wall().timestamp()
        os.utime(path, (now, now))


def _identity(file: Path) -> tuple[int, int]:
    found = file.stat()
    return found.st_ino, found.st_mtime_ns


def _digest_of(file: Path) -> str:
    with file.open('rb') as content:
        return f'sha256:{hashlib.file_digest(content, "sha256").hexdigest()}'
