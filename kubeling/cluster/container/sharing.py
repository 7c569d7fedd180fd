"""The files and environment variables of this machine that a container gets. A file keeps its path."""

import contextlib
import csv
import io
import os
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from urllib.parse import parse_qsl

from kcore import presence
from kcore.contracts import nodemounts
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.model import ClusterSettings

CODE = Path('/kubeling/code')
LIBRARIES = Path('/kubeling/libraries')
"""The prefix under which pip installs the dependencies that the base image lacks."""
HOME = Path('/kubeling/home')
OUTSIDE = Path('/kubeling/outside')
"""Where the container sees the data directory of this machine, whose own path the volume has."""
SYSTEM = (
    *map(Path, ('/dev', '/etc/hosts', '/proc', '/sys')),
    *(Path(prefix, name) for prefix in ('/', '/usr', '/usr/local') for name in ('bin', 'lib', 'lib64', 'sbin')),
    CODE.parent,
)
"""The container's own paths, which no mount may cover or change."""
ENTRIES_COMPARED = 100
"""How many entries of a folder a container must find, for the folder to count as shared."""
COMPONENT_PREFIXES = ('KAPI_', 'KCONTROL_', 'KINGRESS_', 'KNODE_', 'KREGISTRY_', 'KSIMULATOR_', 'KSTORE_')
COMMAND_PREFIXES = (*COMPONENT_PREFIXES, 'KCTL_', 'KUBELING_', 'NO_COLOR', 'SOURCE_DATE_EPOCH')


def mount_option(kind: str, source: Path | str, target: Path) -> str:
    """The engine's option for one mount. It is a line of CSV, so a path may have commas and colons."""
    line = io.StringIO()
    csv.writer(line, lineterminator='').writerow((f'type={kind}', f'source={source}', f'target={target}'))
    return f'--mount={line.getvalue()}'


def is_shareable(path: Path, data: Path) -> bool:
    return path != data and not any(own.is_relative_to(path) or path.is_relative_to(own) for own in SYSTEM)


def bind_options(paths: Iterable[Path], data: Path) -> list[str]:
    """The options that mount existing absolute paths. Raises ClusterError."""
    options = []
    for path in sorted(set(paths)):
        if not is_shareable(path, data):
            raise ClusterError(f"the cluster's container has a {path} of its own; use a file in another directory.")
        options.append(mount_option('bind', path.resolve(), path))
    return options


def require_shared(engine: Engine, image: str, paths: Iterable[Path]) -> None:
    """Raise ClusterError if the engine does not see one of these paths of this machine.

    An engine in a virtual machine or a snap lacks the path, or has another folder of that name. All of them share the
    home directory by default, so a path there is not worth the start of a container.
    """
    home = Path.home().resolve()
    for path in sorted({path.resolve() for path in paths}):
        if not path.is_relative_to(home) and not _is_seen(engine, image, path):
            raise ClusterError(
                f'{engine.program} does not share {path} with its containers; '
                f"use a place below {home}, or add this one to the engine's shared folders."
            )


def _is_seen(engine: Engine, image: str, path: Path) -> bool:
    """Whether a container finds a file, or the entries of a folder. Raises ClusterError, OSError."""
    options = ['--rm', '--pull=never', '--network=none', *engine.run_options(own_network=False)]
    with contextlib.ExitStack() as stack:
        # Only an empty folder gets a marker, because a new file would wake the tools that watch a build context.
        if presence.is_dir(path) and not os.listdir(path) and os.access(path, os.W_OK):
            stack.enter_context(tempfile.NamedTemporaryFile(dir=path, prefix='.kubeling-'))
        names = os.listdir(path)[:ENTRIES_COMPARED] if presence.is_dir(path) else []
        script = 'for name; do [ -e "$0/$name" ] || [ -L "$0/$name" ] || echo "$name"; done'
        try:
            mount = mount_option('bind', path, OUTSIDE)
            missing = engine.run('run', *options, mount, image, 'sh', '-c', script, str(OUTSIDE), *names)
        except ClusterError as e:
            if str(path) in str(e):  # each engine refuses a missing source in words of its own
                return False
            raise
        return not any(os.path.lexists(path / name) for name in missing.splitlines())  # others were deleted meanwhile


def for_command(names: Iterable[str | Path], data: Path) -> Iterator[Path]:
    """The paths to mount, so that a command can read, create or replace the named files."""
    for name in names:
        path = Path(os.path.abspath(name))
        for form in {path, path.resolve()}:
            if presence.is_dir(form) or (presence.exists(form) and not is_shareable(form.parent, data)):
                yield form
            else:
                yield next(folder for folder in form.parents if presence.is_dir(folder))


def for_cluster(settings: ClusterSettings) -> Iterator[Path]:
    """The paths that a cluster's settings name. Missing ones are left out, and the start reports them."""
    named = (
        settings.backup_dir,
        settings.backup_copy_dir,
        settings.backup_passphrase_file,
        settings.authentication_config,
        settings.authorization_config,
        settings.admission_control_config_file,
        *settings.devices,
        *(nodemounts.parse(text).machine for text in settings.all_mounts),
        *(value for _, value in parse_qsl(settings.storage.partition('?')[2])),
        *(value for name, value in os.environ.items() if name.startswith(COMPONENT_PREFIXES)),
    )
    return (Path(text) for text in named if os.path.isabs(text) and os.path.exists(text))


def variable_options(prefixes: tuple[str, ...], also: Iterable[str] = ()) -> list[str]:
    """The options that pass variables on. They have only the names, because other users can read a command line."""
    named = set(also)
    return [f'--env={name}' for name in sorted(os.environ) if name.startswith(prefixes) or name in named]
