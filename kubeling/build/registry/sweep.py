"""Removes the manifests and blobs that nothing needs.

A manifest stays while it has a tag, if it was pushed by digest alone, and while it belongs to one that stays. Pods may
name an image by digest after its tag has moved on, as ko makes them do, so the latest of those stay too.
Tilt makes a tag for each edit and deletes none, so its tags count as ones that have moved on.
A repository with a damaged manifest or tag is left alone, because the blobs that it refers to are unknown.

Irreversible: a removal needs all manifests and tags of the repository, read without an `await`, and an hour's grace. A
read error ends the sweep.
"""

import asyncio
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

import structlog

from kubeling.build.registry.storage import Storage, Stored

log = structlog.get_logger('kctl.registry')

GRACE_S = 3600.0
"""The time for which a file stays after it was written or asked for, because a push may be under way."""
UNTAGGED_MAX = 10
"""How many manifests of a repository stay after they have lost their tag. A Deployment keeps as many revisions."""
_TILTS_TAG = re.compile(r'tilt-(build-\d+|[0-9a-f]{16})')


async def sweep(storage: Storage) -> int:
    """Remove unneeded manifests and blobs, and return their number. Raises OSError."""
    disk = storage.env.disk
    files = storage.files
    for name in storage.repositories():
        _sweep_repository(storage, name)
        await asyncio.sleep(0)
    folders = (files.repository(name) / kind for name in storage.repositories() for kind in ('blobs', 'manifests'))
    used = {file for folder in folders for file in disk.listdir(folder)}
    unused = [file for file in disk.listdir(files.root / 'blobs') if file not in used]
    for file in unused:
        storage.remove_content(f'sha256:{file}')
    return len(unused)


def _sweep_repository(storage: Storage, name: str) -> None:
    disk = storage.env.disk
    files = storage.files
    now = storage.env.clock.wall().timestamp()

    def age_s(path: Path) -> float:
        return abs(now - path.stat().st_mtime)  # a time in the future must not keep a file for ever

    found = {stored.document.digest: stored for stored in storage.manifests(name)}
    ages = {digest: age_s(files.entry(name, digest)) for digest in found}
    tags = {tag: files.digest(name, tag) for tag in storage.tags(name)}
    entries = [file for file in disk.listdir(files.repository(name) / 'manifests') if not file.startswith('.')]
    if len(found) < len(entries) or not found.keys() >= {*tags.values()}:
        log.warning('repository not swept', repository=name, repair='push its damaged image again, or delete that')
        return
    tagged = {digest for tag, digest in tags.items() if not _TILTS_TAG.fullmatch(tag)}
    untagged = sorted((d for d in found.keys() - tagged if found[d].kind == 'tagged'), key=ages.__getitem__)
    others = (digest for digest, stored in found.items() if stored.kind == 'named' or ages[digest] < GRACE_S)
    kept = with_parts((*tagged, *untagged[:UNTAGGED_MAX], *others), found)
    for tag, digest in tags.items():
        if digest not in kept:  # whatever its age: a tag without its manifest would count as damaged
            disk.remove(files.tag(name, tag))
    needed = {files.tag(name, tag) for tag in tags}
    needed |= {files.entry(name, digest) for digest in kept}
    needed |= {files.link(name, blob.digest) for digest in kept for blob in found[digest].document.blobs}
    folders = [files.repository(name) / kind for kind in ('tags', 'manifests', 'blobs')]
    for path in (folder / file for folder in folders for file in disk.listdir(folder)):
        if path not in needed and age_s(path) >= GRACE_S:
            disk.remove(path)
    for folder in (*folders, files.repository(name)):
        with suppress(OSError):  # it is not empty, or not there
            folder.rmdir()


def with_parts(digests: Iterable[str], found: Mapping[str, Stored]) -> set[str]:
    """These manifests with their children and their referrers, at any depth."""
    parts = defaultdict[str, list[str]](list)
    for digest, stored in found.items():
        parts[digest] += (child.digest for child in stored.document.children)
        parts[stored.document.subject].append(digest)
    kept = set[str]()
    waiting = list(digests)
    while waiting:
        digest = waiting.pop()
        if digest in found and digest not in kept:
            kept.add(digest)
            waiting += parts[digest]
    return kept
