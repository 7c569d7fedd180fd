"""A part of the settings: those that a command line, a file or a caller has given."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from kcore.contracts.programs import programs_by_default
from kcore.features.choice import RequestedChoice
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.declaration import Setting
from kubeling.cluster.settings.model import LOOPBACK, REMEMBERED, SETTINGS, UPSTREAM, ClusterSettings, StartSettings


@dataclass(frozen=True)
class Overrides:
    """Values for some settings. `override(nodes=1)` makes one with checked names and types."""

    by_name: Mapping[str, Any] = field(default_factory=dict)

    @staticmethod
    def of(settings: ClusterSettings) -> Overrides:
        """All values of a cluster."""
        return Overrides({name: getattr(settings, name) for name in REMEMBERED})

    @cached_property
    def values(self) -> StartSettings:
        """The given values, with the defaults for the others."""
        return StartSettings(**self.by_name)

    def __contains__(self, name: str) -> bool:
        """Whether a setting is given. Raises KeyError for a name that no setting has."""
        return SETTINGS[name].name in self.by_name

    def __or__(self, other: Overrides) -> Overrides:
        """Merge two sets of values. Those on the right take precedence."""
        return Overrides({**self.by_name, **other.by_name})

    def where(self, wanted: Callable[[Setting], bool]) -> Overrides:
        return Overrides({name: value for name, value in self.by_name.items() if wanted(SETTINGS[name])})

    def only(self, *names: str) -> Overrides:
        return Overrides({name: self.by_name[name] for name in names if name in self})

    def without(self, *names: str) -> Overrides:
        dropped = self.only(*names)
        return self.where(lambda setting: setting.name not in dropped)

    def validate(self) -> None:
        """Raise ClusterError for the first value that a user may not give."""
        for name, value in self.by_name.items():
            SETTINGS[name].validate(value)

    def applied_to(self, settings: ClusterSettings) -> ClusterSettings:
        return replace(settings, **self.only(*REMEMBERED).by_name)

    def conflicts(self, settings: ClusterSettings) -> Iterator[tuple[str, object, object]]:
        """Each fixed setting that is given another value: its option, the cluster's value, and the given one."""
        for name, value in self.only(*REMEMBERED).by_name.items():
            present = getattr(settings, name)
            if SETTINGS[name].fixed and value != present:
                yield f'--{SETTINGS[name].option}', present, value

    def list_options(self) -> list[str]:
        """The items of the given lists as a user would write them, such as `--publish 8080:80`."""
        lists = self.where(lambda setting: setting.is_repeated).by_name
        return [f'--{SETTINGS[name].option} {item}' for name, items in lists.items() for item in items]

    @property
    def release(self) -> RequestedChoice:
        """The change of the Kubernetes release, its gates and its APIs. Raises ClusterError."""
        given = self.by_name
        if given.get('kubernetes_version') == '':
            raise ClusterError('--kubernetes-version is empty.')
        return RequestedChoice(given.get('kubernetes_version'), given.get('feature_gates'), given.get('runtime_config'))


def _with_parameters_of[**P](model: Callable[P, StartSettings]) -> Callable[P, Overrides]:
    def make(*args: P.args, **kwargs: P.kwargs) -> Overrides:
        model(*args, **kwargs)  # refuses an unknown name
        return Overrides(kwargs)

    return make


override = _with_parameters_of(StartSettings)
"""Makes `Overrides` from keyword arguments, which are the fields of `StartSettings`."""


def machine_defaults() -> ClusterSettings:
    """The settings of a new machine of `kctl server` or `kctl agent`."""
    own = {name: setting.on_machines for name, setting in REMEMBERED.items() if setting.on_machines is not None}
    return Overrides(own).applied_to(ClusterSettings())


def with_user_defaults(given: Overrides, defaults: Overrides, *, is_copy: bool) -> Overrides:
    """Add those of the user's own defaults that fit a new cluster. is_copy: it starts from a saved cluster."""
    if is_copy:
        defaults = defaults.where(lambda setting: not setting.travels)
    is_upstream = with_implied(given).values.is_upstream
    if is_upstream:  # it has no choice of network
        defaults = defaults.without('pod_network')
    if is_copy or (defaults | given).by_name.get('pod_network') == LOOPBACK:
        defaults = defaults.without('pod_range', 'service_range')
    return defaults | given


def with_programs(given: Overrides) -> Overrides:
    """The settings of a new local cluster, with the `machine_programs` that its stand-ins imply if none is given."""
    wanted = given.values
    return override(machine_programs=programs_by_default(wanted.stand_in_files, wanted.stand_in_writes)) | given


def with_implied(given: Overrides) -> Overrides:
    """Add the settings that follow from the given ones."""
    if given.values.control_plane_dir:
        given = override(control_plane=UPSTREAM) | given
    if 'mounts' in given:  # they replace all earlier ones
        given = override(node_mounts=()) | given
    return override(registry=True) | given if 'registry_port' in given else given
