"""The platform of an image: a processor and its variant, on Linux. Source: containerd/platforms."""

import os
import re
from collections.abc import Iterable
from typing import NamedTuple

from kcore.meta.objects import Obj
from knode.images.registry import manifests
from kubeling.build.errors import BuildError

PROCESSORS = ('386', 'amd64', 'arm', 'arm64', 'loong64', 'mips64', 'mips64le', 'ppc64', 'ppc64le', 'riscv64', 's390x')
"""The processors that may be named without `linux/`."""
_FULL_FORM = re.compile(r'linux/([a-z0-9_.-]+)(?:/([a-z0-9_.-]+))?')
_NUMBERED = re.compile(r'v?([0-9]{1,2})(?:\.([0-9]{1,2}))?')
_IMPLIED = {'amd64': 'v1', 'arm64': 'v8', 'arm': 'v7'}
"""The variant that is meant if none is named."""


class Platform(NamedTuple):
    """A processor architecture with its variant, such as arm/v7."""

    architecture: str
    variant: str = ''

    @classmethod
    def of(cls, processor: str, variant: str = '') -> Platform:
        """A platform in its normal form, in which arm always has a variant, and others only an unusual one."""
        architecture = manifests.architecture_of(processor.lower())
        variant = 'v6' if processor.lower() == 'armel' else variant.lower()
        if architecture in _IMPLIED and _NUMBERED.fullmatch(variant):
            variant = 'v' + variant.removeprefix('v').removesuffix('.0')
        if architecture == 'arm':
            return cls(architecture, variant or _IMPLIED['arm'])
        return cls(architecture, '' if variant == _IMPLIED.get(architecture) else variant)

    @classmethod
    def own(cls) -> Platform:
        """The platform of this machine."""
        return cls.of(os.uname().machine)

    @classmethod
    def parse(cls, text: str, own: Platform) -> Platform:
        """The value of `--platform`. own: the platform of this machine. Raises BuildError."""
        lower = text.lower()
        if lower in {'', 'linux', 'local'}:
            return own
        found = _FULL_FORM.fullmatch(lower)
        if found:
            return cls.of(found[1], found[2] or '')
        if manifests.architecture_of(lower) in PROCESSORS:
            return cls.of(lower)
        raise BuildError(f'the platform {text[:80]} is not supported; name a single one, such as linux/arm64')

    @classmethod
    def from_document(cls, document: Obj) -> Platform:
        """The platform of an image's configuration, or of the `platform` in an entry of an index."""
        is_linux = str(document.get('os') or 'linux').lower() == 'linux'
        processor = str(document.get('architecture') or '') if is_linux else 'unknown'
        return cls.of(processor, str(document.get('variant') or ''))

    def __str__(self) -> str:
        return f'linux/{self.architecture}/{self.variant}'.rstrip('/')

    @property
    def fields(self) -> dict[str, str]:
        """The platform as an image's configuration names it."""
        variant = {'variant': self.variant} if self.variant else {}
        return {'os': 'linux', 'architecture': self.architecture, **variant}

    def runs(self, other: Platform) -> bool:
        """Whether the other platform has this processor, in the same or an older variant."""
        if other.architecture != self.architecture:
            return False
        return other == self or () < other.level <= self.level

    @property
    def level(self) -> tuple[int, ...]:
        """The version of the variant, for comparison; empty if the processor's variants have no order."""
        found = _NUMBERED.fullmatch(self.variant or _IMPLIED.get(self.architecture, ''))
        return (int(found[1]), int(found[2] or 0)) if found else ()

    def best[T](self, candidates: Iterable[tuple[Platform, T]]) -> T | None:
        """The candidate with the newest variant that this platform runs; None if none is for this processor.

        Raises BuildError if those for this processor all need a newer variant.
        """
        related = [pair for pair in candidates if pair[0].architecture == self.architecture]
        usable = [pair for pair in related if self.runs(pair[0])]
        if related and not usable:
            offered = ', '.join(sorted({str(platform) for platform, _ in related}))
            raise BuildError(f'no match for platform in manifest: the build is for {self}, the image for {offered}')
        return max(usable, key=lambda pair: pair[0].level)[1] if usable else None
