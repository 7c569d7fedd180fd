"""What the owner of a cluster has chosen: the release, the feature gates and the APIs. It is kept in the store."""

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from pathlib import Path
from typing import Any

from kcore.bad_setting import BadSetting
from kcore.env import Disk
from kcore.features.gates import DEFAULT, Gates, gates_of, minor_of, refuse_removed
from kcore.features.table import OLDEST_RELEASE
from kcore.statefile import read_state

RELEASE_PATH = '/kubeling/release'
"""The URL path at which GET returns an API server's `ReleaseChoice`, and PUT takes a `RequestedChoice`."""
CHECK_PATH = f'{RELEASE_PATH}/check'
"""The URL path at which POST takes a `RequestedChoice`, and reports what it would deprecate or refuse."""
BROKEN_PATH = f'{RELEASE_PATH}/broken'
"""The URL path at which GET reports the CEL expressions that fail. `?objects` adds the stranded objects."""


@dataclass(frozen=True, slots=True)
class RequestedChoice:
    """A requested change of release, gates and APIs. None keeps the cluster's value; a list replaces the old one."""

    release: str | None = None
    feature_gates: tuple[str, ...] | None = None
    runtime_config: tuple[str, ...] | None = None

    def __bool__(self) -> bool:
        return self != RequestedChoice()


@dataclass(frozen=True, slots=True)
class ReleaseChoice:
    """The Kubernetes release, feature gates and APIs that a cluster serves."""

    release: str = DEFAULT.release
    feature_gates: tuple[str, ...] = ()
    runtime_config: tuple[str, ...] = ()
    is_inherited: bool = False
    """Whether the cluster is older than this record. It keeps the kinds that Kubeling served ahead of Kubernetes."""
    is_exact: bool = False
    """True for a cluster that 0.9.0 or a later release has created. Only `kapi.migrations` may read it.

    It is written until 0.11.0, because the servers and managers of 0.9.0 are lenient without it.
    """

    @property
    def gates(self) -> Gates:
        """The feature gates that result from the release and the settings. Raises BadSetting."""
        return gates_of(self.release, self.feature_gates)

    @staticmethod
    def of(requested: RequestedChoice) -> ReleaseChoice:
        """The release, gates and APIs of a new cluster with the requested settings. Raises BadSetting."""
        return ReleaseChoice(f'1.{OLDEST_RELEASE}', is_exact=True).after(
            replace(requested, release=requested.release or DEFAULT.release)
        )

    def after(self, requested: RequestedChoice) -> ReleaseChoice:
        """A copy with the requested release, gates and APIs applied. Raises BadSetting."""
        minor = minor_of(requested.release or self.release)
        if minor < minor_of(self.release):
            raise BadSetting(
                f'--kubernetes-version: the cluster is at {self.release} and cannot move down to 1.{minor}, which may '
                'not read its objects; restore an earlier backup, or create another cluster'
            )
        settings = self.feature_gates if requested.feature_gates is None else requested.feature_gates
        apis = self.runtime_config if requested.runtime_config is None else requested.runtime_config
        stored = self.feature_gates if minor == minor_of(self.release) else ()  # a cluster must start as it is stored
        try:
            refuse_removed(f'1.{minor}', (setting for setting in settings if setting not in stored))
            release = gates_of(f'1.{minor}', settings).release
            return replace(self, release=release, feature_gates=settings, runtime_config=apis)
        except BadSetting as e:
            if requested.feature_gates is None:
                raise BadSetting(f"{e}. The cluster has {','.join(settings)}; give another list, or ''") from None
            raise

    def __str__(self) -> str:
        lists = {'feature-gates': self.feature_gates, 'runtime-config': self.runtime_config}
        flags = ' '.join(f'--{name} {",".join(values)}' for name, values in lists.items() if values)
        return f'Kubernetes {self.release}' + (f' with {flags}' if flags else '')


INHERITED_RELEASE = ReleaseChoice(f'1.{OLDEST_RELEASE}', is_inherited=True)
"""The release that is assumed for a cluster whose store has objects but no recorded `ReleaseChoice`."""


def parse[Record: (ReleaseChoice, RequestedChoice)](form: type[Record], given: Mapping[str, Any]) -> Record:
    """Parse a current or requested choice from JSON. Keys that a later Kubeling adds are ignored. Raises ValueError."""
    values = {field.name: given[field.name] for field in fields(form) if given.get(field.name) is not None}
    for name, value in values.items():
        if isinstance(value, list | tuple) and all(isinstance(item, str) for item in value):
            values[name] = tuple(value)
        if not isinstance(values[name], type(getattr(INHERITED_RELEASE, name))):
            raise ValueError(f'{name} has the wrong type')
    return form(**values)


def load[Record: (ReleaseChoice, RequestedChoice)](disk: Disk, path: Path, form: type[Record]) -> Record | None:
    """Read a current or requested choice from a file; None if it is missing or damaged. The store is authoritative."""
    try:
        return parse(form, read_state(disk, path))
    except FileNotFoundError, ValueError:
        return None


def request_file(choice_file: Path) -> Path:
    """The file in which `kctl` leaves requested settings for an API server with this `--release-file`."""
    return choice_file.with_suffix('.wish')
