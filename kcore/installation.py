"""The installation that started this process, and whether it is still there.

A cluster runs from a copy of its code (`kcore.code_copy`), so another release or build only asks for a restart. But it
half works once its interpreter or its dependencies are gone, and so does a process without a copy once its code is.
A process must import this module while its files are intact.
Edited sources of a checkout and new bytecode are no change, and neither are the same files installed again.
"""

import contextlib
import os
import re
import sys
import zlib
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

import kcore
from kcore import own_code
from kcore.env.disk import RealDisk

NOTICE = "Kubeling's installation has gone or changed since this component started; run `kctl cluster restart`"
"""What a component adds to its errors. It has no paths, since any client may read it."""


class Installation(NamedTuple):
    """A supervisor's pid file has these fields, for the `kctl` of another installation."""

    version: str
    package: str
    """The path of `kcore/__init__.py`."""
    checksum: int
    """That of the installer's list of sources, which tells two builds of one version apart; 0 for a checkout."""
    executable: str
    interpreter: str
    """The file to which `executable` leads."""
    libraries: list[str]
    """A file of the standard library, and one of a dependency. A checkout outlasts its environment."""

    def change(self) -> str:
        """A clause that says what has become of the installation; empty if nothing has."""
        try:
            for path in (self.package, self.executable, *self.libraries):
                os.stat(path)
            if self.installed_version() != self.version:
                return f'Kubeling {self.version} was replaced by {self.installed_version()}'
            if _checksum(self.package) != self.checksum:
                return f'Kubeling {self.version} was replaced by another build'
        except (FileNotFoundError, NotADirectoryError) as e:
            return f'{e.filename} is gone'
        except OSError:  # files that this user cannot read may be intact
            return ''
        if os.path.realpath(self.executable) != self.interpreter:
            return f'{self.executable} is another Python now'
        return ''

    def installed_version(self) -> str:
        """The version of the files that are in this installation's place now. Raises OSError."""
        source = RealDisk().read(Path(self.package))
        found: list[bytes] = re.findall(rb"""^__version__ = ['"](.*)['"]""", source, re.MULTILINE)
        return found[-1].decode() if found else 'an unknown version'


def _checksum(package: str) -> int:
    """Source: packaging.python.org, "Recording installed projects". Raises OSError."""
    site = os.path.dirname(os.path.dirname(package))
    for name in sorted(os.listdir(site)):
        if name.startswith('kubeling-') and name.endswith('.dist-info'):
            with contextlib.suppress(FileNotFoundError):  # a distribution's package may have no such list
                lines = RealDisk().read(Path(site, name, 'RECORD')).splitlines()
                return zlib.crc32(b''.join(sorted(line for line in lines if b'.py,sha256=' in line)))
    return 0


def _loaded() -> Installation:
    dependency = find_spec('aiohttp')
    libraries = [re.__file__, *([dependency.origin] if dependency and dependency.origin else [])]
    package = os.path.abspath(kcore.__file__)
    checksum = 0
    with contextlib.suppress(OSError):  # a folder can be closed to listing
        checksum = _checksum(package)
    interpreter = os.path.realpath(sys.executable)
    return Installation(kcore.__version__, package, checksum, sys.executable, interpreter, libraries)


LOADED = _loaded()


def _running_package() -> str:
    return os.path.join(own_code.root(), 'kcore', '__init__.py')


def record() -> dict[str, object]:
    """The installation for a pid file. A copy of the code counts as one of its libraries."""
    return LOADED._replace(libraries=[*LOADED.libraries, _running_package()])._asdict()


def is_broken() -> bool:
    """Whether files from which this process runs have gone or changed."""
    package = _running_package()
    running = LOADED if package == os.path.abspath(kcore.__file__) else LOADED._replace(package=package, checksum=0)
    return bool(running.change())


def explained(failure: str) -> str:
    """The text of an unexpected failure, with NOTICE if this process has lost its files."""
    return f'{failure}. {NOTICE}' if is_broken() else failure
