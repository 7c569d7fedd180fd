"""The images of a node: one file each in `<root>/nodes/<node>/`, beside those of the nodes that share its layers.

A pull or load in progress has a lease in the same directory, which keeps other nodes from removing its layers.
A damaged record is renamed, and keeps all layers of the store until no container can be running on its image.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

import orjson
import structlog

from kcore.env import Env
from kcore.statefile import add_checksum, verify_checksum
from knode.images.layers.store import name_of
from knode.images.reference import Reference
from knode.images.registry.manifests import DIGEST, ImageConfig, digest_of
from knode.node.errors import ImageError

log = structlog.get_logger('knode.images')

RECORD = '.json'
LEASE = '.lease'
DAMAGED = 'damaged'
MARKS_MAX = 200
"""The most `Login.marks` that an image keeps for one repository. A pod with an older login pulls again."""
REPAIR = 'The image is pulled again. If it came from an archive, repeat `kctl image load`'


@dataclass(frozen=True, slots=True)
class StoredImage:
    """The record of an image that a node has."""

    id: str
    """Digest of the configuration."""
    config: ImageConfig
    chain: tuple[str, ...]
    """Chain ids of the layers, the lowest first."""
    size_bytes: int
    """Size in the registry or the archive."""
    tags: tuple[str, ...] = ()
    """The image's names with a tag, such as `docker.io/library/nginx:1.27`."""
    digests: tuple[str, ...] = ()
    """Names like `docker.io/library/nginx@sha256:…`. They are never removed, since containers refer to them."""
    loaded: bool = False
    """Whether the image came from an archive, so that it may not be possible to pull it again."""
    logins: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The `Login.marks` that may use the image, for each repository from which only pods' logins have pulled it."""


@dataclass
class Records:
    """The image records of one node, in memory and on disk."""

    env: Env
    root: Path
    node: str
    damage: list[str] = field(default_factory=list)
    """The damage that `load` has found, to be reported in events."""
    _images: dict[str, StoredImage] = field(default_factory=dict)

    @property
    def directory(self) -> Path:
        return self.root / 'nodes' / self.node

    def load(self) -> None:
        """Read the records. Set damaged ones aside, and remove the leases of an earlier agent."""
        for name in self.env.disk.listdir(self.directory):
            if name.endswith(RECORD):
                try:
                    image = self._read(self.directory / name)
                except ImageError as e:
                    log.warning('damaged image record removed', err=str(e), repair=REPAIR)
                    self.damage.append(f'{e}. {REPAIR}')
                    self.env.disk.rename(self.directory / name, self.directory / DAMAGED)
                else:
                    self._images[image.id] = image
            elif name != DAMAGED:
                self.env.disk.remove(self.directory / name)

    def are_incomplete(self) -> bool:
        """Whether a node of this store has lost a record, so that containers may run on layers that none names."""
        nodes = self.root / 'nodes'
        return any(self.env.disk.exists(nodes / node / DAMAGED) for node in self.env.disk.listdir(nodes))

    def drop_damaged(self, in_use: Collection[str]) -> None:
        """Delete the damaged record, unless an OCI image with one of these ids has no record. Raises OSError."""
        recorded = {name for image in self.all() for name in (image.id, *image.digests)}
        has_all = all(name in recorded for name in in_use if DIGEST.fullmatch(name.rpartition('@')[2]))
        if has_all and self.env.disk.exists(self.directory / DAMAGED):
            self.env.disk.remove(self.directory / DAMAGED)

    def stored(self) -> list[StoredImage]:
        """Read the records of an agent that may be running, and change nothing. Raises ImageError for a damaged one."""
        names = self.env.disk.listdir(self.directory)
        return [self._read(self.directory / name) for name in names if name.endswith(RECORD)]

    def all(self) -> tuple[StoredImage, ...]:
        return tuple(self._images.values())

    def find(self, reference: Reference) -> StoredImage | None:
        return next((image for image in self.all() if reference.key in (*image.tags, *image.digests)), None)

    def put(
        self, image: StoredImage, references: Sequence[Reference], digest: str, marks: Sequence[str] = ()
    ) -> StoredImage:
        """Record an image under more names. A tag moves here from the image that had it.

        digest:  of its manifest or index; empty for an archive that has neither.
        marks:   those of the logins that the pull has needed.
        """
        tags = [reference.key for reference in references if not reference.digest]
        digests = [f'{reference.name}@{digest}' for reference in references if digest]
        for reference in references:
            self.remember(reference)
        for other in self.all():
            if other.id != image.id:
                self.untag(other.id, *tags)
        old = self._images.get(image.id, image)
        for name in dict.fromkeys(reference.name for reference in references):
            old = _allowed(old, name, marks)
        image = replace(
            old,
            tags=tuple(dict.fromkeys((*old.tags, *tags))),
            digests=tuple(dict.fromkeys((*old.digests, *digests))),
            loaded=old.loaded or image.loaded,
        )
        self._write(image)
        return image

    def allow(self, image: StoredImage, name: str, marks: Sequence[str]) -> StoredImage:
        """Record that logins with these `Login.marks` may use an image. Without marks, every pod may."""
        image = _allowed(image, name, marks)
        self._write(image)
        return image

    def untag(self, image_id: str, *tags: str) -> None:
        image = self._images[image_id]
        self._write(replace(image, tags=tuple(tag for tag in image.tags if tag not in tags)))

    def drop(self, image_id: str) -> None:
        self.env.disk.remove(self._file(image_id))
        self._images.pop(image_id, None)

    def lease(self, image: StoredImage) -> Path:
        """Protect the image's layers until the returned file is removed."""
        file = self.directory / f'{self.env.new_uid()}{LEASE}'
        self._replace(file, _encoded(image))
        return file

    def remember(self, reference: Reference) -> None:
        if not self.known(reference):
            self._replace(self._known(reference), reference.name.encode())

    def known(self, reference: Reference) -> bool:
        """Whether a node of this store has ever had this name, with any tag, or a registry's refusal of it."""
        return self.env.disk.exists(self._known(reference))

    def chains_in_use(self) -> set[str]:
        """The layers of all records and leases of all nodes. Raises ImageError if one of them is damaged."""
        chains = set[str]()
        for node in self.env.disk.listdir(self.root / 'nodes'):
            for name in self.env.disk.listdir(self.root / 'nodes' / node):
                if name.endswith((RECORD, LEASE)):
                    with suppress(FileNotFoundError):  # its node has just removed it
                        chains.update(self._read(self.root / 'nodes' / node / name).chain)
        return chains

    def _read(self, file: Path) -> StoredImage:
        try:
            fields = _with_tuples(verify_checksum(self.env.disk.read(file)))
            return StoredImage(**{**fields, 'config': ImageConfig(**_with_tuples(fields['config']))})
        except (ValueError, KeyError, TypeError, AttributeError) as e:
            raise ImageError(f'{file} is not an image record: {e}') from e

    def _write(self, image: StoredImage) -> None:
        if self._images.get(image.id) != image:
            self._replace(self._file(image.id), _encoded(image))
            self._images[image.id] = image

    def _replace(self, file: Path, data: bytes) -> None:
        self.env.disk.mkdir(file.parent)
        self.env.disk.replace(file, data)

    def _known(self, reference: Reference) -> Path:
        return self.root / 'known' / name_of(digest_of(reference.name.encode()))

    def _file(self, image_id: str) -> Path:
        return self.directory / f'{name_of(image_id)}{RECORD}'


def _allowed(image: StoredImage, name: str, marks: Sequence[str]) -> StoredImage:
    """Add the logins of a pull from the repository `name` to an image's record. A public image stays public."""
    logins = dict(image.logins)
    known = logins.pop(name, ())
    is_new = not any(other.startswith((f'{name}:', f'{name}@')) for other in (*image.tags, *image.digests))
    if marks and (known or is_new):
        logins[name] = list(dict.fromkeys((*known, *marks)))[-MARKS_MAX:]
    return replace(image, logins=logins)


def _encoded(image: StoredImage) -> bytes:
    """Encode a record. Empty `logins` are left out, since agents of version 0.2 may share the store and refuse them."""
    return add_checksum(orjson.dumps({key: value for key, value in asdict(image).items() if value or key != 'logins'}))


def _with_tuples(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {key: tuple(value) if isinstance(value, list) else value for key, value in fields.items()}
