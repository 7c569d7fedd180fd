"""What a build has to do, with every variable replaced and every name resolved."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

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
    origin: Stage | Context
    pattern: str
    exclude: tuple[str, ...] = ()
    parents: bool = False
    unpack: bool = False
    wildcards: bool = True


@dataclass(frozen=True, slots=True)
class Inline:
    name: str
    text: str


@dataclass(frozen=True, slots=True)
class Download:
    url: str
    checksum: str
    unpack: bool


@dataclass(frozen=True, slots=True)
class Copy:
    """COPY and ADD, and without sources WORKDIR."""

    sources: tuple[Files | Inline | Download, ...]
    destination: str
    """An absolute path. It ends with a slash if it is meant as a directory."""
    chown: str = ''
    chmod: str = ''


@dataclass(frozen=True, slots=True)
class Mount:
    kind: str
    """bind, cache, tmpfs, secret or ssh. The last is optional, and nothing is mounted for it."""
    target: str
    """Empty for a secret that is only a variable."""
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


@dataclass(frozen=True, slots=True)
class Run:
    argv: tuple[str, ...]
    env: dict[str, str]
    user: str
    cwd: str
    mounts: tuple[Mount, ...] = ()
    offline: bool = False
    script: Inline | None = None
    """A here-document that begins with #!, and is run as a file."""
    platform: str = ''


@dataclass(frozen=True, slots=True)
class Step:
    line: int
    text: str
    action: Copy | Run | None
    """None for an instruction that changes only the configuration."""
