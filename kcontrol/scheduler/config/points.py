"""The `plugins` of a profile: which plugins run at each extension point, in which order and with which weight.

A plugin's `preFilter` and `preScore` steps run exactly when its `filter` and `score` do. So do the `preEnqueue`,
`reserve` and `preBind` steps of DynamicResources.

Source: pkg/scheduler/apis/config/v1/default_plugins.go; framework/runtime/framework.go expandMultiPointPlugins.
"""

from collections.abc import Mapping

from pydantic import Field

from kcontrol.scheduler.config.arguments import Section, check_unique
from kcontrol.scheduler.plugins import DEFAULT_PROFILE, PLUGINS

_FILTERS = (*DEFAULT_PROFILE.filters, 'NodeName')
_SCORERS = tuple(plugin.name for plugin in DEFAULT_PROFILE.scorers)
POINTS: dict[str, tuple[str, ...]] = {
    'preEnqueue': ('SchedulingGates', 'DynamicResources', 'DefaultPreemption'),
    'queueSort': ('PrioritySort',),
    'preFilter': _FILTERS,
    'filter': _FILTERS,
    'postFilter': ('DynamicResources', 'DefaultPreemption'),
    'preScore': _SCORERS,
    'score': _SCORERS,
    'reserve': ('VolumeBinding', 'DynamicResources'),
    'permit': (),
    'preBind': ('VolumeBinding', 'DynamicResources'),
    'bind': ('DefaultBinder',),
    'postBind': (),
}
"""The plugins that may be named at each point. Some, such as NodeName, need no code of their own here."""
DEFAULTS = {p.name: p.weight for p in PLUGINS}
DEFAULTS |= {name: 1 for names in POINTS.values() for name in names if name not in DEFAULTS}
ABSENT = ('GangScheduling', 'EBSLimits', 'GCEPDLimits', 'AzureDiskLimits')
"""Plugins that upstream has or had, but this scheduler lacks. A file may disable them."""


class Named(Section):
    name: str
    weight: int = Field(0, ge=0, lt=2**31)


class PluginSet(Section):
    enabled: list[Named] = Field(default=[])
    disabled: list[Named] = Field(default=[])

    def weights(self) -> dict[str, int]:
        return {one.name: one.weight or 1 for one in self.enabled}

    def keeps(self, name: str) -> bool:
        return all(one.name not in (name, '*') for one in self.disabled)


def enabled_at(point: str, sets: Mapping[str, PluginSet]) -> dict[str, int]:
    """The plugins of an extension point with their weights, in order.

    Plugins that the point lists again come first, and those that it adds come last.
    """
    multi = sets.get('multiPoint', PluginSet())
    own = sets.get(point, PluginSet())
    everywhere = {name: weight for name, weight in DEFAULTS.items() if multi.keeps(name)} | multi.weights()
    inherited = {name: weight for name, weight in everywhere.items() if name in POINTS[point] and own.keeps(name)}
    return {name: 0 for name in own.weights() if name in inherited} | inherited | own.weights()


def check_points(sets: dict[str, PluginSet]) -> dict[str, PluginSet]:
    """Validate the plugin sets of a profile's extension points. Raises ValueError."""
    for point, given in sets.items():
        if point != 'multiPoint' and point not in POINTS:
            raise ValueError(f'there is no extension point "{point}"; known: multiPoint, {", ".join(POINTS)}')
        check_unique(f'{point}: plugin', (one.name for one in given.enabled))
        known = POINTS.get(point, tuple(DEFAULTS))
        unknown = [one.name for one in given.enabled if one.name not in known]
        unknown += [one.name for one in given.disabled if one.name not in ('*', *DEFAULTS, *ABSENT)]
        if unknown:
            supported = ', '.join(sorted(known)) or 'none'
            raise ValueError(f'plugin "{unknown[0]}" is not supported at {point}; supported: {supported}')
    for point in ('queueSort', 'bind'):
        if not enabled_at(point, sets):
            raise ValueError(f'{POINTS[point][0]} must be enabled at {point}')
    filters, *later = ('VolumeBinding' in enabled_at(point, sets) for point in ('filter', 'reserve', 'preBind'))
    if filters and not all(later):
        raise ValueError('VolumeBinding is enabled at filter, so it must be enabled at reserve and preBind')
    return sets
