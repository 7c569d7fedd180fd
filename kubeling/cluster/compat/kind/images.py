"""Where `kind load docker-image` finds an image: in Docker or Podman, if the machine has one."""

import shutil
import subprocess
from pathlib import Path

from kclient.blocking.errors import CommandError
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.settings.model import ENGINES


def engine_with(image: str) -> str | None:
    """The first container engine that has the image. One whose daemon does not run has none."""
    for engine in filter(shutil.which, ENGINES):
        if Engine(engine).is_stand_in:  # a script's `docker build` has used Kubeling's builder
            return None
        if _run(engine, 'image', 'inspect', image).returncode == 0:
            return engine
    return None


def save(engine: str, image: str, file: Path) -> None:
    """Have the engine write the image to an archive. Raises CommandError."""
    done = _run(engine, 'save', '-o', str(file), image)
    if done.returncode != 0:
        raise CommandError(f'`{engine} save {image}` failed: {done.stderr.strip()}')


def _run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, errors='replace', check=False)  # noqa: S603
