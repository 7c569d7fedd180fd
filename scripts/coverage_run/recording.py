"""Records which lines of the product run, in all processes that import it from the checkout.

Some of those processes have no variables and no `site`. So each package starts the probe from its cached bytecode.
The source files stay as they are.

Invariant: a saved line counts only for the content that its file had while the line ran.
"""

import ast
import contextlib
import fcntl
import hashlib
import importlib.util
import json
import marshal
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path

from kubeling.packages import PACKAGES
from scripts.coverage_run import probe

COMMANDS = 'commands'
"""The run to which `./scripts/coverage record` adds. Each other run has the name of its job."""

type Lines = dict[str, set[int]]
"""Line numbers, by the path of their file in the checkout."""


class AlreadyRecording(Exception):
    """Another recording runs in the checkout."""


def product_files(checkout: Path) -> list[str]:
    return sorted(str(file.relative_to(checkout)) for name in PACKAGES for file in (checkout / name).rglob('*.py'))


def _digests(checkout: Path) -> dict[str, str]:
    return {path: hashlib.sha256((checkout / path).read_bytes()).hexdigest() for path in product_files(checkout)}


def _times(checkout: Path) -> dict[str, int]:
    return {path: (checkout / path).stat().st_mtime_ns for path in product_files(checkout)}


def _file_of(checkout: Path, run: str) -> Path:
    return checkout / probe.FOLDER / f'{run}.json'


def has_run(checkout: Path, run: str) -> bool:
    return _file_of(checkout, run).exists()


def load(checkout: Path, runs: Iterable[str]) -> Lines:
    """The lines that some saved runs have reached, apart from those of files that have changed since."""
    digests = _digests(checkout)
    reached: Lines = {path: set() for path in digests}
    for run in runs:
        if has_run(checkout, run):
            for path, (digest, lines) in json.loads(_file_of(checkout, run).read_bytes()).items():
                if digests.get(path) == digest:
                    reached[path].update(lines)
    return reached


@contextlib.contextmanager
def recording(checkout: Path, run: str, *, is_added: bool = False) -> Iterator[None]:
    """Save the lines that run during the block, in place of the run's earlier ones unless `is_added`.

    Raises AlreadyRecording.
    """
    marks = checkout / probe.MARKS
    marks.parent.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        try:
            fcntl.flock(stack.enter_context(marks.with_name('lock').open('w')), fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise AlreadyRecording('another run of the tests records its lines in this checkout') from None
        modified = _times(checkout)
        digests = _digests(checkout)
        reached = load(checkout, [run] if is_added else [])
        places, size = _places(checkout)
        (checkout / probe.PLACES).write_bytes(marshal.dumps(places))
        marks.unlink(missing_ok=True)  # processes of an earlier run may still have it mapped
        marks.write_bytes(bytes(size))
        marks.chmod(0o666)  # some tests run the product as other users
        fcntl.flock(stack.enter_context(marks.open()), fcntl.LOCK_EX)
        for package in checkout.glob('*/__init__.py'):
            if package.parent.name in PACKAGES:
                stack.callback(_plant_probe(package).unlink, missing_ok=True)
        yield
        marked = marks.read_bytes()
        for path, _ in modified.items() & _times(checkout).items():  # an edit may have been undone since
            offset, last_line = places[path]
            reached[path].update(line for line in range(1, last_line + 1) if marked[offset + line])
        saved = {path: (digests[path], sorted(lines)) for path, lines in reached.items()}
        _file_of(checkout, run).write_text(json.dumps(saved))


def _places(checkout: Path) -> tuple[dict[str, tuple[int, int]], int]:
    """The content of `probe.PLACES`, and the size of `probe.MARKS`."""
    places = {}
    size = 0
    for path in product_files(checkout):
        last_line = len((checkout / path).read_bytes().splitlines())
        places[path] = (size, last_line)
        size += last_line + 1
    return places, size


def _plant_probe(source: Path) -> Path:
    """Write the cached bytecode of an `__init__.py`, which starts the probe after its docstring. Returns that file."""
    call = 'start(os.path.dirname(package))'
    starting = marshal.dumps(compile(f'{Path(probe.__file__).read_text()}\n{call}', probe.__file__, 'exec'))
    tree = ast.parse(source.read_bytes())
    tree.body[1:1] = ast.parse(f"exec(__import__('marshal').loads({starting!r}), {{'package': __path__[0]}})").body
    found = source.stat()
    header = importlib.util.MAGIC_NUMBER + struct.pack('<LLL', 0, int(found.st_mtime), found.st_size)  # PEP 552
    cache = Path(importlib.util.cache_from_source(source))
    cache.parent.mkdir(exist_ok=True)
    written = cache.with_suffix('.new')
    written.write_bytes(header + marshal.dumps(compile(tree, source, 'exec')))
    return written.replace(cache)
