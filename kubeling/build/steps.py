"""What a build has to do, with every variable replaced and every name resolved."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from kcore.meta.objects import Obj
from kubeling.build.images import Image


@dataclass(eq=False, slots=True)
class Stage:
    """A stage of the Dockerfile, or an image that it names."""

    name: str
    base: Stage | Image | None
    document: Obj
    """The image's configuration, without its layers and history."""
    variables: dict[str, str] = field(default_factory=dict)
    """The values of ENV and ARG."""
    steps: list[Step] = field(default_factory=list)
    history_bytes: int = 0
    """The size of the image's history after these steps."""
    epoch: int | None = None
    """SOURCE_DATE_EPOCH: the time that the image shows in place of later ones, in seconds since 1970."""

    @property
    def config(self) -> Obj:
        config: Obj = self.document['config']
        return config


@dataclass(frozen=True, slots=True)
class Context:
    """A directory of the machine that the build may read."""

    directory: Path
    ignored: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Files:
    """A source pattern of COPY, ADD or a mount, in a context or a stage."""

    origin: Stage | Context
    pattern: str
    exclude: tuple[str, ...] = ()
    parents: bool = False
    unpack: bool = False
    wildcards: bool = True


@dataclass(frozen=True, slots=True)
class Inline:
    """A file whose text is a here-document."""

    name: str
    text: str


@dataclass(frozen=True, slots=True)
class Download:
    """A URL as a source of ADD."""

    url: str
    checksum: str
    unpack: bool


@dataclass(frozen=True, slots=True)
class Copy:
    """The action of a COPY or ADD. Without sources it only creates a directory, as WORKDIR does."""

    sources: tuple[Files | Inline | Download, ...]
    destination: str
    """An absolute path. It ends with a slash if it is meant as a directory."""
    chown: str = ''
    chmod: str = ''


@dataclass(frozen=True, slots=True)
class Mount:
    """One `--mount` of a RUN."""

    kind: str
    """The type of the mount: bind, cache, tmpfs, secret or ssh. Nothing is mounted for ssh."""
    target: str
    """The path in the container; empty for a secret that is only a variable."""
    read_only: bool = False
    files: Files | None = None
    """The content of a bind mount, and the first content of a cache."""
    id: str = ''
    locked: bool = False
    size_bytes: int = 0
    uid: int = 0
    gid: int = 0
    mode: int = 0o755
    variable: str = ''


Network = Literal['default', 'host', 'none']


@dataclass(frozen=True, slots=True)
class Run:
    """The action of a RUN: a command with its environment and mounts."""

    argv: tuple[str, ...]
    env: dict[str, str]
    user: str
    cwd: str
    mounts: tuple[Mount, ...] = ()
    network: Network = 'default'
    script: Inline | None = None
    """A here-document that begins with #!, and is run as a file."""
    platform: str = ''


@dataclass(frozen=True, slots=True)
class Step:
    """One planned instruction."""

    line: int
    text: str
    action: Copy | Run | None
    """The step's change to the files; None if it changes only the configuration."""
