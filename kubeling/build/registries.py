"""The builder's settings for image registries."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from knode.images.reference import DOCKER_HUB
from kubeling.build.cache import BuildCache
from kubeling.build.progress import Progress

if TYPE_CHECKING:
    from kubeling.build.remote import Remote


@dataclass(frozen=True, slots=True)
class Registries:
    """The mirrors and insecure registries of one command."""

    mirrors: Sequence[str] = ()
    """Values of `--registry-mirror`."""
    insecure: Sequence[str] = ()
    always_pull: bool = False
    configured: Callable[[], Sequence[Registries]] = tuple
    """Reads further settings, whose mirrors are tried after these. Only a command that asks a registry calls it."""
    local_ports: Mapping[str, int] = field(default_factory=dict)
    """The hosts in image names that stand for a port of localhost."""

    def client(self, cache: BuildCache, progress: Progress) -> Remote:
        from knode.images.door.registry_settings import Hosts  # noqa: PLC0415
        from kubeling.build.remote import Remote  # noqa: PLC0415 — its imports take longer than most rebuilds

        sources = (self, *self.configured())
        mirrors: dict[str, str] = {}
        for mirror in dict.fromkeys(mirror for source in sources for mirror in source.mirrors):
            host, _, url = mirror.rpartition('=')
            mirrors[host or DOCKER_HUB] = f'{mirrors.get(host or DOCKER_HUB, "")} {url}'
        insecure = [host for source in sources for host in source.insecure]
        local_ports = {host: port for source in sources for host, port in source.local_ports.items()}
        return Remote(cache, Hosts.of(mirrors, insecure), progress, local_ports)
