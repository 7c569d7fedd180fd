"""The part of the cluster's own registry that gets into a saved cluster."""

import os
import shutil
from pathlib import Path

from kcore import presence
from kcore.env import Env
from knode.images.door.stored import FORMER_PORTS
from kubeling.build.registry.storage import Storage
from kubeling.build.registry.sweep import with_parts


def gather(root: Path, target: Path, env: Env) -> None:
    """Make `target` a registry with the images of another, but without the blobs of deleted or half-pushed ones.

    Raises OSError; FileNotFoundError if an image is deleted meanwhile.
    """
    storage = Storage(env, root)
    files = storage.files
    kept = {root / 'version'}
    optional = {root / FORMER_PORTS}
    for name in storage.repositories():
        found = {stored.document.digest: stored for stored in storage.manifests(name)}
        images = with_parts((digest for digest, stored in found.items() if stored.kind != 'part'), found)
        kept.update(files.tag(name, tag) for tag in storage.tags(name) if files.digest(name, tag) in images)
        for digest in images:
            kept.update((files.entry(name, digest), files.blob(digest)))
            for blob in found[digest].document.blobs:  # a foreign layer is not here, and a client may delete any
                if presence.exists(files.link(name, blob.digest)):
                    optional.update((files.link(name, blob.digest), files.blob(blob.digest)))
    (target / 'blobs').mkdir(0o700, parents=True)
    for path in kept | set(filter(Path.exists, optional)):
        new = target / path.relative_to(root)
        new.parent.mkdir(0o700, parents=True, exist_ok=True)
        try:
            os.link(path, new, follow_symlinks=False)
        except OSError:  # it is on another file system
            shutil.copyfile(path, new)
