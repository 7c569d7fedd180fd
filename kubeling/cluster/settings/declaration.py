"""How a field of `ClusterSettings` is declared: its option, its valid values, and where it applies."""

import enum
import sys
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass, field, fields, replace
from typing import Any, Concatenate

from kubeling.cluster.errors import ClusterError

Value = bool | int | str | tuple[str, ...]
"""The types that a setting can have. All are written to JSON as they are."""
UNLIMITED = sys.maxsize
"""The end of a range that has no upper limit."""


class Command(enum.Flag):
    """The commands that take settings as options."""

    NONE = 0
    UP = enum.auto()
    """`kctl cluster up` and `restart`."""
    TERMINAL = enum.auto()
    """`kctl cluster server`."""
    RUN = enum.auto()
    SERVER = enum.auto()
    AGENT = enum.auto()
    KIND = enum.auto()
    UPGRADE = enum.auto()
    RESTORE = enum.auto()
    MACHINES = SERVER | AGENT
    STARTS = UP | TERMINAL | RUN | SERVER | AGENT


@dataclass(frozen=True, slots=True)
class Setting:
    """The declaration of one setting."""

    default: Value
    """The value of a new cluster. Its type is the type of the setting."""
    help: str
    _: KW_ONLY
    commands: Command = Command.UP

    fixed: bool = False
    """Whether the value is chosen when the cluster is created, and cannot change."""
    travels: bool = False
    """Whether a saved cluster passes the value on to its copies."""
    user_default: bool = False
    """Whether the user's own kubeling.yaml may set it for new clusters."""
    restored: bool = True
    """Whether `kctl restore` takes the value from the backup. If not, the data directory keeps its own."""
    earlier: Value | None = None
    """The value of a cluster whose files lack the key, if that is not the default."""
    on_machines: Value | None = None
    """The default of `kctl server` and `kctl agent`, if they have another."""

    name: str = ''
    """The name of the field, which is also its key in stored files. `declared` fills it in."""
    option: str = ''
    """The option without its dashes, and the key in kubeling.yaml. By default it is the field's name with hyphens."""
    opposite: str = ''
    """The option that turns a switch off, if that is not `no-` and the option."""
    metavar: str | None = None
    """The placeholder in the help. In kubeling.yaml, a `DIR` or `FILE` is relative to that file."""
    variable: str | None = None
    """The environment variable that stands for the option."""
    parse: Callable[[str], Value] | None = None
    """Converts the option's text. Raises ValueError. A list without it takes a repeated option."""
    parse_all: Callable[[tuple[str, ...]], tuple[str, ...]] = tuple
    """Converts the texts of a repeated option. Raises ValueError."""

    choices: tuple[str, ...] = ()
    between: range = range(UNLIMITED)
    check: Callable[[Any], None] | None = None
    """Raises ClusterError for a wrong value."""
    saved_pattern: str = r'[a-z0-9][-a-z0-9.]{0,252}'
    """What a text must match in a saved cluster, which may be a stranger's file."""
    saved_items_max: int = 64

    @property
    def is_repeated(self) -> bool:
        return isinstance(self.default, tuple) and self.parse is None

    @property
    def if_absent(self) -> Value:
        """The value that a stored file means if it lacks the key."""
        return self.default if self.earlier is None else self.earlier

    def validate(self, value: Value) -> None:
        """Raise ClusterError if a user may not give this value."""
        if type(value) is int and value not in self.between:
            lowest = self.between[0]
            if self.between.stop == UNLIMITED:
                raise ClusterError(f'--{self.option} must be at least {lowest}.')
            raise ClusterError(f'--{self.option} must be between {lowest} and {self.between[-1]}, not {value}.')
        if self.choices and value not in self.choices:
            raise ClusterError(f'--{self.option} must be {" or ".join(self.choices)}, not {value!r}.')
        if self.check:
            self.check(value)

    def from_json(self, stored: object) -> Value:
        """The value that a file holds. Raises ValueError if it has the wrong type."""
        if isinstance(stored, list | tuple):
            if isinstance(self.default, tuple) and all(isinstance(item, str) for item in stored):
                return tuple(stored)
        elif isinstance(stored, int | str) and type(stored) is type(self.default):
            return stored
        raise ValueError(f'{self.name} cannot be {stored!r}')


def _as_field[T: Value, **P](declare: Callable[Concatenate[Value, P], Setting]) -> Callable[Concatenate[T, P], T]:
    def make(default: T, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return field(default=default, metadata={Setting: declare(default, *args, **kwargs)})

    return make


setting = _as_field(Setting)
"""Declares a field of a dataclass as a setting. It takes the arguments of `Setting`."""


def declared(model: type) -> dict[str, Setting]:
    """The settings of a dataclass, by name."""
    found = {}
    for one in fields(model):
        declaration: Setting = one.metadata[Setting]
        found[one.name] = replace(declaration, name=one.name, option=declaration.option or one.name.replace('_', '-'))
    return found
