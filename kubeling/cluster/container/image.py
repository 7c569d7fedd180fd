"""Builds the container's image: a base with Python, Kubeling's dependencies for Linux, and the code that runs now."""

import hashlib
import importlib.metadata
import io
import os
import re
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO

from kcore import presence
from kcore.env import Env
from kubeling.cluster.container import surroundings
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.container.sharing import CODE, HOME, LIBRARIES
from kubeling.cluster.errors import ClusterError
from kubeling.packages import PACKAGES

DEFAULT_BASE = f'docker.io/library/python:3.{sys.version_info.minor}-slim'
REPOSITORY = 'localhost/kubeling'
ROOT = Path(__file__).resolve().parents[3]
"""The checkout, or the site-packages of an installed wheel."""
DOCKERFILE = """\
FROM {base} AS dependencies
USER 0:0
COPY requirements.txt surroundings.json code/kubeling/cluster/container/adoption.py /kubeling/build/
RUN mkdir {libraries} && cd /kubeling/build && python3 adoption.py surroundings.json \\
    python3 -m pip install --quiet --no-cache-dir --disable-pip-version-check --no-warn-script-location \\
    --prefix {libraries} --only-binary :all: {pip_options} -r requirements.txt

FROM {base}
USER 0:0
ENTRYPOINT []
COPY --from=dependencies {libraries} {libraries}
COPY code {code}
RUN cd {code} && PYTHONPATH=$(find {libraries} -maxdepth 4 -name '*-packages' | tr '\\n' :){code} \\
    python3 -m kubeling.cluster.container.install
ENV HOME={home}
"""
"""pip has a stage of its own, which keeps the passwords of the user's proxy and index out of the image."""


def ensure(engine: Engine, base: str, env: Env, say: Callable[[str], None]) -> str:
    """Return the image's name, which has a hash of its inputs. A missing image is built. Raises ClusterError."""
    files = context(base, env)
    digest = hashlib.sha256()
    for name, content in sorted(files.items()):
        digest.update(b'%b\0%d\0%b' % (os.fsencode(name), len(content), content))
    image = f'{REPOSITORY}:{digest.hexdigest()[:16]}'
    if not engine.run('images', '--quiet', image):
        say(f'· building the image {image} from {base}; the first time takes a few minutes')
        # This is no input of the hash: another proxy leads to the same packages. The cluster's start warns.
        files['surroundings.json'] = surroundings.collect(engine, lambda _warning: None)
        _build(engine, image, files, env)
    return image


def _build(engine: Engine, image: str, files: dict[str, bytes], env: Env) -> None:
    command = ('build', '--force-rm', *engine.build_options(), '--tag', image)
    if engine.is_podman:  # without root, its remote client cannot unpack an archive
        with tempfile.TemporaryDirectory() as folder:
            _write_folder(files, Path(folder), env)
            engine.run(*command, folder)
        return
    # The context goes in by standard input, since Docker from a snap cannot read the temporary directory.
    with tempfile.TemporaryFile() as stream:
        _write_archive(files, stream)
        stream.seek(0)
        engine.run(*command, '-', stdin=stream)


def _write_folder(files: dict[str, bytes], folder: Path, env: Env) -> None:
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        env.disk.replace(folder / name, content, sync=False)
    for path in folder.rglob('*'):  # the image keeps these modes, and each user must be able to read it
        path.chmod(0o755 if presence.is_dir(path) else 0o644)


def _write_archive(files: dict[str, bytes], stream: IO[bytes]) -> None:
    with tarfile.open(fileobj=stream, mode='w') as archive:
        # Each user must be able to enter the folders, whatever the engine's default is.
        for folder in sorted({str(parent) for name in files for parent in Path(name).parents[:-1]}):
            entry = tarfile.TarInfo(folder)
            entry.type = tarfile.DIRTYPE
            entry.mode = 0o755
            archive.addfile(entry)
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))


def context(base: str, env: Env, root: Path = ROOT) -> dict[str, bytes]:
    """The files of the build, by their relative paths. Raises ClusterError."""
    if not re.fullmatch(r'\w[\w.:/@-]*', base):
        raise ClusterError(f'--base-image: {base!r} is not the name of an image.')
    lock = root / 'requirements.lock'
    is_checkout = env.disk.exists(lock)
    pip_options = '--no-deps --require-hashes' if is_checkout else ''
    dockerfile = DOCKERFILE.format(base=base, code=CODE, home=HOME, libraries=LIBRARIES, pip_options=pip_options)
    return {
        'Dockerfile': dockerfile.encode(),
        'requirements.txt': env.disk.read(lock) if is_checkout else _declared_requirements(),
        **{f'code/{path.relative_to(root)}': env.disk.read(path) for path in _sources(root)},
    }


def _declared_requirements() -> bytes:
    """The dependencies of the installed wheel. pip evaluates their markers inside the container."""
    try:
        declared = importlib.metadata.requires('kubeling') or ()
    except importlib.metadata.PackageNotFoundError:
        raise ClusterError(
            'this Kubeling is neither installed nor a checkout, so its dependencies are unknown.'
        ) from None
    return ''.join(f'{line}\n' for line in declared if 'extra ==' not in line).encode()


def _sources(root: Path) -> Iterator[Path]:
    for package in PACKAGES:
        for parent, folders, files in os.walk(root / package):
            folders[:] = [folder for folder in folders if folder != '__pycache__']
            yield from (Path(parent, file) for file in files if not file.startswith('.'))
