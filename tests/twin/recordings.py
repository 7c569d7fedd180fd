"""The files that keep what the real side did, so that ours can be compared without it."""

import abc
import lzma
import zlib
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar, Self

from kubeling.cluster.upstream.programs import version_of
from tests.lab.upstream import SetupError, program


class RecordingFile(abc.ABC):
    """The content of one file. Each mode has its own format."""

    CONTENTS: ClassVar[str] = 'answers'
    """What error messages call the recorded results."""

    @classmethod
    @abc.abstractmethod
    def decode(cls, data: bytes) -> Self: ...

    @abc.abstractmethod
    def encode(self) -> bytes: ...

    @classmethod
    def load(cls, file: Path) -> Self:
        """Read a file. Raises SetupError if it is missing or damaged."""
        try:
            return cls.decode(file.read_bytes())
        except (OSError, EOFError, ValueError, TypeError, KeyError, lzma.LZMAError, zlib.error) as error:
            raise SetupError(f'{file} has no recorded {cls.CONTENTS}: {error}') from error

    def save(self, file: Path) -> None:
        """Replace the file by a rename, so that an interrupted run leaves the earlier recording whole."""
        temporary = file.with_name(f'{file.name}.new')
        temporary.write_bytes(self.encode())
        temporary.replace(file)


@dataclass
class ControlPlaneRecording(RecordingFile):
    """A recording of one version of upstream's control plane."""

    version: str
    """Such as `1.34.3`."""

    @classmethod
    def open(cls, file: Path, programs: Path | None) -> Self:
        """Read a file. Raises SetupError.

        If the real `programs` are to add to it, it must be of their version, and it need not exist yet.
        """
        if programs is None:
            return cls.load(file)
        version = version_of(program('kube-apiserver', programs))
        recording = cls.load(file) if file.exists() else cls(version)
        if recording.version != version:
            raise SetupError(f'{file} has the {cls.CONTENTS} of {recording.version}; name another with --answers')
        return recording

    @property
    def release(self) -> str:
        return self.version.rpartition('.')[0]
