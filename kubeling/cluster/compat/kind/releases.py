"""The release of Kubernetes that a node image of kind has."""

import hashlib
import os
import re
from collections.abc import Sequence
from pathlib import Path

from kcore.env import Env
from kcore.folders import user_folder
from kubeling.cluster.compat import nearest
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.errors import ClusterError

DIGESTS = {
    31: '0f5cc49c5e73 28b7cbb993df 29370cbe44fd 2cb39f7295fe 37d52dc19f59 48608b82ab1a 496ab674cdda 4e6223faa191 '
    '53df588e0408 55d14ffa8767 6f86cf509dbb 9b0369c99755 b94a3a6c0619 cb9072fa3db2 ccbba29cfd3e e360318c07a2',
    32: '0fddc6deec2a 142f543559cc 284cc1c33c71 4d0e1b60f1da 5d5a4d793d2a 5fc52d52a7b9 6afef2b7f69d 6c3e552f3046 '
    '71488e3e22f1 831a3aa45e39 a37b679ad8c1 abd489f042d2 b36e76b4ad37 c48c62eac5da dd45e7e76478 e3b2327e3a5a '
    'ec2582d73b29 eff24f9d99bc f226345927d7',
    33: '0155d6fe1591 02f73d6ae3f1 050072256b9a 09d327961491 14ffd6ee8a3d 25a6018e48df 3f5c8443c620 59b665b0dc14 '
    '5e665c9be32e 8d866994839c 91e9ed777db8 96ae3b980f87 c55080dc5be4 c899edd3a976 c9ec7bf998c3 cfea27c21c33 '
    'd26ef333bdb2 eb929cd8aca8',
    34: '02722c2deddd 08497ee19eac 3229b411042d 55cc745d5da0 7416a61b42b1 745f8ed46d8e babda82416d4 d413a5edd9be '
    'e9f9fd553828 ede5bb698483',
    35: '05d7bcdefbda 0aa5e1a411b2 397bcc4ab091 452d707d4862 4613778f3cfc 625f4633a546 b7f5e1f621af ce977ae6d659',
    36: '21c46cf61fd4 3489c7674813 8d85371a247d',
    37: 'aabfbaf916de',
}
"""The first digits of the digests of `kindest/node`, by minor release: of the indexes, and of their platforms.

Source: the default images in kind's history, and the lists that cert-manager generates from kind's release notes.
"""
_VERSION = re.compile(r'(?<![\w.])v1\.(\d{1,3})\b')
_TAG = re.compile(r'[^@]*:v?1\.(\d{1,3})\b[^/]*')


def release_of(images: Sequence[str], warn: Warn) -> str | None:
    """The served release that is nearest to the newest image; None if no image tells one."""
    asked: dict[int, str] = {}
    for image in filter(None, images):
        found = _minor_of(image)
        if found:
            asked.setdefault(found, image)
        else:
            warn(f'the image {image} is ignored: neither its tag nor its digest names a release of Kubernetes')
    if not asked:
        return None
    minor = max(asked)
    if len(asked) > 1:
        warn(f'the images name several releases; all nodes get that of {asked[minor]}')
    return nearest.release(minor, f'the image {asked[minor]}', warn)


def _minor_of(image: str) -> int | None:
    """The minor release of an image. A known digest counts, because Docker ignores the tag beside one."""
    digest = image.partition('@sha256:')[2][:12]
    for minor, known in DIGESTS.items():
        if digest in known.split():
            return minor
    disk = Env.real().disk
    if disk.exists(_record(image)):
        found = _VERSION.search(disk.read(_record(image)).decode(errors='replace'))
    else:
        found = _TAG.fullmatch(image)
    return int(found[1]) if found else None


def name_image(image: str, source: str, env: Env) -> str:
    """Let a name stand for the release in a version or a URL, and return that. Raises ClusterError, OSError."""
    found = _VERSION.search(source)
    if not found:
        raise ClusterError('nodes cannot run a build of Kubernetes; name a release such as v1.35.0, or a URL with one.')
    env.disk.mkdir(_record(image).parent)
    env.disk.replace(_record(image), found[0].encode())
    return found[0]


def _record(image: str) -> Path:
    """The file with the release of an image of `build node-image`."""
    name = hashlib.sha256(os.fsencode(image.removesuffix(':latest'))).hexdigest()
    return user_folder('XDG_CACHE_HOME', '.cache') / 'node-images' / name
