"""Stand-ins for an environment in which Kubeling is installed."""

import shutil
import zlib
from collections.abc import Sequence
from pathlib import Path

from kcore import __version__
from kcore.installation import Installation
from kubeling.packages import PACKAGES
from tests.support.paths import ROOT

RECORD = 'lib/kubeling-1.dist-info/RECORD'
SOURCES = b'a.py,sha256=first,1'


def installed(venv: Path) -> Installation:
    """Write the files of version 1, and return what a process that runs from them would record."""
    files = {'lib/kcore/__init__.py': b"__version__ = '1'\n", 'lib/library.py': b'', RECORD: SOURCES + b'\n'}
    for name, content in files.items():
        (venv / name).parent.mkdir(parents=True, exist_ok=True)
        (venv / name).write_bytes(content)
    python = venv.resolve().with_name('python3.11')
    python.touch()
    (venv / 'python').symlink_to(python)
    package, library = (str(venv / 'lib' / name) for name in ('kcore/__init__.py', 'library.py'))
    return Installation('1', package, zlib.crc32(SOURCES), str(venv / 'python'), str(python), [library])


def install(site: Path, packages: Sequence[str] = PACKAGES) -> Path:
    """Put this checkout's packages into a folder for PYTHONPATH, as pip would. Returns the folder."""
    for package in packages:
        shutil.copytree(ROOT / package, site / package)
    metadata = site / f'kubeling-{__version__}.dist-info'
    metadata.mkdir()
    (metadata / 'top_level.txt').write_text(''.join(f'{package}\n' for package in packages))
    return site


def replace_by_unusable(site: Path) -> None:
    """Install the version 99 in place, of which no module can be loaded."""
    for source in site.rglob('*.py'):
        source.unlink()
        source.write_text("raise SystemExit('a module of another release was loaded')\n__version__ = '99'\n")


def copies(data_home: Path) -> list[Path]:
    """The copies of the code below a user's XDG_DATA_HOME."""
    return sorted(path for path in data_home.glob('kubeling/code/*') if path.is_dir())
