"""What a simulated container does: its script, and optionally a Python function as its program.

A script comes from the pod's annotations `simulated.kubeling.dev/KEY`, or `KEY.CONTAINER` for one container.
docs/test/testing-your-operator.md lists the keys.
"""

import math
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any

from kcore.contracts.simulation import SCRIPT_PREFIX, script_setting
from kcore.meta import quantity
from kcore.meta.times import parse_duration
from knode.runtime.driver import Mount


def seconds(text: str) -> float:
    """Parse a duration such as `5`, `0.2` or `1m30s` into seconds. Raises ValueError."""
    value = parse_duration(text).total_seconds() if text[-1:].isalpha() else float(text)
    if not 0 <= value < math.inf:
        raise ValueError('a duration must not be negative')
    return value


def _boolean(text: str) -> bool:
    if text.lower() not in {'true', 'false'}:
        raise ValueError('it must be true or false')
    return text.lower() == 'true'


KEYS: Mapping[str, Callable[[str], Any]] = {
    **dict.fromkeys(('start-delay', 'run-for', 'stop-for', 'ready-after'), seconds),
    **dict.fromkeys(('start-error', 'logs'), str),
    **dict.fromkeys(('ready', 'live'), _boolean),
    'exit-code': int,
    'cpu': quantity.parse,
    'memory': quantity.value,
}


def parse(settings: Mapping[str, object]) -> dict[str, Any]:
    """Parse the settings of a script. Keys may have underscores for hyphens. Raises ValueError."""
    script = {}
    for name, value in settings.items():
        key = name.replace('_', '-')
        if key not in KEYS:
            raise ValueError(f'unknown setting {name!r}; the settings are {", ".join(sorted(KEYS))}')
        try:
            script[key] = KEYS[key](str(value))
        except ValueError as e:
            raise ValueError(f'{name}: {value!r} is invalid: {e}') from None
    return script


def of_annotations(annotations: Mapping[str, str], container: str) -> dict[str, Any]:
    """The script that a pod's annotations give to one container. Raises ValueError."""
    found = {key: script_setting(annotations, key, container) for key in KEYS}
    return parse({key: text for key, text in found.items() if text})


@dataclass(frozen=True, slots=True)
class Container:
    """The argument of a function that runs as a container."""

    name: str
    pod: str
    namespace: str
    restarts: int
    argv: Sequence[str]
    env: Mapping[str, str]
    mounts: Sequence[Mount]
    log: Callable[[str], None]
    set: Callable[..., None]
    """Changes the script while the container runs: `set(ready=False, cpu='900m')`."""
    stopping: threading.Event = field(default_factory=threading.Event)
    """Set when the container must end. A coroutine is cancelled as well."""

    def path(self, inside: str) -> Path:
        """Where a path below one of the container's volume mounts is on this machine. Raises FileNotFoundError."""
        for mount in sorted(self.mounts, key=lambda m: -len(m.target)):
            if PurePosixPath(inside).is_relative_to(mount.target):
                return Path(mount.source, mount.sub_path, PurePosixPath(inside).relative_to(mount.target))
        raise FileNotFoundError(f'{inside} is below no volume mount of container {self.name}')


@dataclass(frozen=True, slots=True)
class SimulatedProgram:
    """The behaviour of all containers of one image. A pod's annotations override `script`."""

    script: Mapping[str, Any] = field(default_factory=dict)
    function: Callable[[Container], Any] | None = None
    pull_error: str = ''


_NO_PROGRAM = SimulatedProgram()


def of_container(annotations: Mapping[str, str], name: str, kind: str, program: SimulatedProgram) -> dict[str, Any]:
    """A container's complete script. By default an init container succeeds at once. Raises ValueError."""
    default = {'run-for': 0.0} if kind == 'init' and program.function is None else {}
    return {**default, **program.script, **of_annotations(annotations, name)}


def for_start(
    annotations: Mapping[str, str], name: str, kind: str, program: SimulatedProgram = _NO_PROGRAM
) -> dict[str, Any]:
    """The script for starting a container. An invalid annotation becomes a start error in the pod's status."""
    try:
        return of_container(annotations, name, kind, program)
    except ValueError as e:
        return {'start-error': f'annotation {SCRIPT_PREFIX}{e}'}


def program_of(programs: Mapping[str, SimulatedProgram], image: str) -> SimulatedProgram:
    """The program for an image: found by the whole reference, by its name without tag and digest, or as `*`."""
    folder, slash, last = image.partition('@')[0].rpartition('/')
    name = folder + slash + last.partition(':')[0]
    return programs.get(image) or programs.get(name) or programs.get('*') or _NO_PROGRAM
