"""The plugins, in the order in which nodes are checked. A new one is a file here and a line below."""

from __future__ import annotations

from kcontrol.scheduler.framework import Plugin, Policy, Profile
from kcontrol.scheduler.plugins import (
    allocation,
    devices,
    features,
    images,
    nodeaffinity,
    podaffinity,
    ports,
    resources,
    spread,
    taints,
    unschedulable,
    volumelimits,
    volumerestrictions,
    volumes,
    volumezone,
)
from kcontrol.scheduler.podinfo import DEFAULT_SCHEDULER

PLUGINS: tuple[Plugin, ...] = (
    unschedulable.PLUGIN,
    taints.PLUGIN,
    nodeaffinity.plugin(),
    ports.PLUGIN,
    resources.plugin(),
    volumerestrictions.PLUGIN,
    volumelimits.PLUGIN,
    volumes.plugin(),
    volumezone.PLUGIN,
    spread.plugin(),
    podaffinity.plugin(),
    devices.plugin(),
    allocation.balanced(),
    images.PLUGIN,
    features.PLUGIN,
)
DEFAULT_PROFILE = Profile({p.name: p for p in PLUGINS if p.filter}, [p for p in PLUGINS if p.score or p.score_loads])
DEFAULT_POLICY = Policy({DEFAULT_SCHEDULER: DEFAULT_PROFILE})
