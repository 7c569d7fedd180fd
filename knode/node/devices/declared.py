"""The setting `devices`: groups of like devices, given as `NAME=COUNT`, as a YAML file, or as maps."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Annotated, Any

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, StrictBool, StrictInt, StrictStr, ValidationError

from kcore import goyaml
from kcore.bad_setting import BadSetting
from kcore.contracts import nodemounts
from kcore.env import Env
from kcore.meta import names, quantity
from kcore.meta.devices import OWN_DRIVERS
from kcore.mistakes import describe

_SHORT = re.compile(r'([^=/]*)=([^/]*)')


def _checked(check: names.NameCheck) -> AfterValidator:
    def validate(text: str) -> str:
        complaints = check(text)
        if complaints:
            raise ValueError(complaints[0])
        return text

    return AfterValidator(validate)


def _file(text: str) -> str:
    """Check a device file's `MACHINE_PATH:CONTAINER_PATH`. A single path stands for both."""
    whole = text if ':' in text else f'{text}:{text}'
    nodemounts.parse(whole)
    return whole


_Name = Annotated[str, Field(max_length=40), _checked(names.dns_label)]
_Key = Annotated[str, Field(pattern=r'^([a-z0-9][-a-z0-9.]{0,62}/)?[A-Za-z_][A-Za-z0-9_]{0,31}$')]
_Text = Annotated[StrictStr, Field(max_length=64)]
_Path = Annotated[str, AfterValidator(_file)]


class Version(BaseModel):
    """A device attribute whose value is a version."""

    model_config = ConfigDict(extra='forbid', frozen=True)

    version: _Text


class Group(BaseModel):
    """A group of identical devices in the node's settings. docs/run/devices.md describes the fields."""

    model_config = ConfigDict(extra='forbid', frozen=True, coerce_numbers_to_str=True)

    name: _Name
    count: int = Field(1, ge=0, le=1024)
    driver: Annotated[str, Field(max_length=63), _checked(names.dns_subdomain)] | None = None
    pool: _Name | None = None
    nodes: tuple[str, ...] = ('*',)
    attributes: dict[_Key, StrictBool | StrictInt | _Text | Version] = Field(default_factory=dict, max_length=20)
    capacity: dict[_Key, Annotated[str, AfterValidator(quantity.canonical)]] = Field(
        default_factory=dict, max_length=10
    )
    shared: bool = False
    partitions: tuple[Annotated[int, Field(ge=2, le=16)], ...] = Field((), max_length=4)
    env: dict[Annotated[str, _checked(names.env_name)], str] = Field(default_factory=dict)
    files: tuple[_Path, ...] = ()
    mounts: tuple[_Path, ...] = ()

    @property
    def gates(self) -> list[str]:
        """The feature gates without which the API would drop a part of the devices' description."""
        wanted = {'DRAConsumableCapacity': self.shared, 'DRAPartitionableDevices': self.partitions}
        return ['DynamicResourceAllocation', *(gate for gate, is_used in wanted.items() if is_used)]


@dataclass(frozen=True, slots=True)
class Device:
    """One device of a node, or one partition of a device."""

    group: Group
    node: str
    index: int
    parts: int = 1
    """Into how many equal parts the whole device is divided; this is one of them."""
    part: int = 1

    @property
    def driver(self) -> str:
        return self.group.driver or self.group.name + OWN_DRIVERS

    @property
    def pool(self) -> str:
        return f'{self.node}/{self.group.pool}' if self.group.pool else self.node

    @property
    def whole(self) -> str:
        """The name of the whole device: this device's own, or that of the device that it is a partition of."""
        return f'{self.group.name}-{self.index}'

    @property
    def name(self) -> str:
        return self.whole if self.parts == 1 else f'{self.whole}-{self.part}of{self.parts}'

    @property
    def env(self) -> dict[str, str]:
        listed = {f'{self.group.name.upper().replace("-", "_")}_DEVICES': '{name}'}
        return {name: self._filled(value) for name, value in (listed | self.group.env).items()}

    @property
    def files(self) -> list[nodemounts.NodeMount]:
        return [nodemounts.parse(self._filled(text)) for text in self.group.files]

    @property
    def mounts(self) -> list[nodemounts.NodeMount]:
        return [nodemounts.parse(self._filled(text)) for text in self.group.mounts]

    def _filled(self, text: str) -> str:
        return text.replace('{index}', str(self.index)).replace('{name}', self.name)


def is_path(entry: str) -> bool:
    return not _SHORT.fullmatch(entry)


def load_device_groups(entries: Iterable[str | Mapping[str, Any]], env: Env) -> list[Group]:
    """Read the groups of a setting. Raises BadSetting."""
    groups = []
    for entry in entries:
        for given in _maps(entry, env):
            try:
                groups.append(Group.model_validate(given))
            except ValidationError as e:
                source = f'{entry}: ' if isinstance(entry, str) else ''
                raise BadSetting(f'--devices: {source}{describe(e)}') from None
    return groups


def _maps(entry: str | Mapping[str, Any], env: Env) -> list[Any]:
    if not isinstance(entry, str):
        return [entry]
    short = _SHORT.fullmatch(entry)
    if short:
        return [{'name': short[1], 'count': short[2]}]
    try:
        content = goyaml.load_settings(env.disk.read(Path(entry), goyaml.SETTINGS_BYTES_MAX))
    except OSError as e:
        raise BadSetting(
            f'--devices: {entry} is neither NAME=COUNT nor a file that can be read: {e.strerror}'
        ) from None
    except goyaml.ERRORS as e:
        raise BadSetting(f'--devices: {goyaml.complaint(e, entry)}') from None
    if not isinstance(content, list):
        raise BadSetting(f'--devices: {entry} must hold a list of groups of devices')
    return content


def devices_of(groups: Iterable[Group], node: str) -> Iterator[Device]:
    """A node's devices, whole ones first. Of two groups with one name that both apply to the node, the later counts."""
    chosen = {group.name: group for group in groups if any(fnmatchcase(node, pattern) for pattern in group.nodes)}
    for group in chosen.values():
        for parts in sorted({1, *group.partitions}):
            yield from (Device(group, node, n, parts, part + 1) for n in range(group.count) for part in range(parts))
