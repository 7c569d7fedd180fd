"""The index of a saved cluster's file: the cluster's settings, and what each part is.

The file may be a stranger's. So all that becomes a path, a flag or a line of a message has a pattern or a limit here.
"""

from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from typing import Annotated, Any, Self

from pydantic import AwareDatetime, BaseModel, Field, PlainSerializer, PlainValidator, create_model, model_validator

from kcore.features.choice import ReleaseChoice
from kcore.ip import IPV4, Family, IPRange, family_of, ip_ranges, join_ranges
from kubeling.cluster.archives.saved.parts import Part
from kubeling.cluster.settings import stored
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import REMEMBERED, ClusterSettings
from kubeling.cluster.settings.overrides import Overrides

NAME = '[a-z0-9][-a-z0-9.]{0,252}'
"""The name of a volume or a node."""
IMAGE_NAMES_MAX = 5000
"""The most images, tags and digests in a saved cluster. Each takes a synced file."""
Line = Annotated[str, Field(pattern=r'^[^\p{Cc}]*$', max_length=4096)]
Digest = Annotated[str, Field(pattern=r'^sha256:[0-9a-f]{64}$')]
Count = Annotated[int, Field(ge=0, lt=1 << 60)]
Range = Annotated[IPRange, PlainValidator(lambda text: IPV4.range(str(text))), PlainSerializer(str)]
RangeByFamily = Annotated[
    tuple[IPRange, ...], PlainValidator(lambda text: ip_ranges(str(text))), PlainSerializer(join_ranges)
]
Texts = tuple[str, ...]
_FIELDS: dict[str, Any] = {
    name: (Annotated[object, PlainValidator(partial(stored.saved_value, setting))], setting.if_absent)
    for name, setting in REMEMBERED.items()
    if setting.travels
}
_Travelling = create_model('Settings', **_FIELDS)


def read_settings(content: object) -> ClusterSettings:
    """Read the settings that a saved cluster passes on to its copies, and ignore all other keys.

    Raises ValidationError.
    """
    if isinstance(content, dict):
        content = stored.converted(content)
    return Overrides(dict(_Travelling.model_validate(content))).applied_to(ClusterSettings())


Settings = Annotated[
    ClusterSettings,
    PlainValidator(read_settings),
    PlainSerializer(lambda settings: stored.travelling(settings).by_name),
]
"""The settings that a saved cluster passes on to its copies. The others have their defaults."""


class AddressRanges(BaseModel):
    """The addresses of a cluster."""

    pods: RangeByFamily
    services: RangeByFamily
    nodes: Range
    balancers: Range

    @property
    def families(self) -> tuple[Family, ...]:
        return tuple(map(family_of, self.services))

    @classmethod
    def of(cls, layout: Layout) -> Self:
        ranges = layout.cluster_cidr, layout.service_cidr, layout.node_cidr, layout.cidr('load balancers')
        return cls.model_validate(dict(zip(cls.model_fields, ranges, strict=True)))


class Volume(BaseModel):
    part: Part
    size: Count
    """The capacity in bytes."""


class Roots(BaseModel):
    """A tree of `knode.localvolumes.roots`, with the hand-made volumes of one machine."""

    part: Part
    paths: list[Annotated[str, Field(pattern=r'^/[^\x00]*$', max_length=4096)]]


class Config(BaseModel):
    """The fields of `knode.images.registry.manifests.ImageConfig`."""

    diff_ids: tuple[Digest, ...]
    platform: Line
    entrypoint: Texts
    cmd: Texts
    env: dict[str, str]
    cwd: str
    user: str
    stop_signal: str
    volumes: Texts


class Image(BaseModel):
    """The fields of `knode.images.registry.records.StoredImage`, and the nodes that have this record."""

    nodes: list[Line]
    id: Digest
    config: Config
    chain: tuple[Digest, ...] = Field(min_length=1, max_length=127)
    size_bytes: Count
    tags: tuple[Line, ...]
    digests: tuple[Line, ...]
    loaded: bool
    logins: dict[str, Texts]


class Index(BaseModel):
    kubeling: Line
    """The release that wrote the file."""
    time: AwareDatetime = Field(gt=datetime(1970, 1, 2, tzinfo=UTC), lt=datetime(9000, 1, 1, tzinfo=UTC))
    architecture: Line
    revision: Count
    choice: ReleaseChoice
    settings: Settings
    options: list[Line] = Field(max_length=1000)
    """The original's options that refer to its machine, such as ports and paths. They are only shown."""
    ranges: AddressRanges
    authority: str = Field(max_length=1 << 16)
    """The certificates of the cluster's authority, as PEM. They tell what it has signed."""
    store: str = Field(pattern=r'^[A-Za-z0-9][-A-Za-z0-9]{0,62}$|^$')
    """The id of the volume store."""
    objects: Part
    serving: list[Line]
    """The keys of the Services that had a ready endpoint."""
    volumes: dict[Annotated[str, Field(pattern=f'^{NAME}$')], Volume]
    roots: list[Roots] | None = None
    """None in a file of a release that saved no hand-made volumes."""
    layers: dict[Digest, Part]
    """The unpacked layers, by their chain ids."""
    images: list[Image]
    registry: Part | None
    """The directory of the cluster's own registry."""
    registry_port: int = Field(ge=0, le=65535)

    @model_validator(mode='after')
    def _check_images(self) -> Self:
        if {layer for image in self.images for layer in image.chain} != self.layers.keys():
            raise ValueError('its layers are not those of its images')
        if any(len(image.chain) != len(image.config.diff_ids) for image in self.images):
            raise ValueError('an image has two different numbers of layers')
        if sum(1 + len(image.tags) + len(image.digests) for image in self.images) > IMAGE_NAMES_MAX:
            raise ValueError(f'it has more than {IMAGE_NAMES_MAX} images and names of images')
        return self

    def parts(self) -> Iterator[tuple[str, Part]]:
        """Each part, with its name for messages."""
        yield 'the objects', self.objects
        yield from ((f'volume {name}', volume.part) for name, volume in self.volumes.items())
        yield from ((f'roots {number}', roots.part) for number, roots in enumerate(self.roots or ()))
        yield from ((f'layer {chain}', part) for chain, part in self.layers.items())
        if self.registry:
            yield 'the registry', self.registry
