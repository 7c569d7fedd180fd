"""The plugins, in the order in which nodes are checked. A new one is a file here and a line below.

A score has the weight 3 for TaintToleration, and 2 for NodeAffinity, PodTopologySpread, InterPodAffinity and
DynamicResources. All others have 1. DynamicResources scores from 1.35 on, and VolumeBinding from 1.37 on.

A parked pod is tried again when its own spec or labels change, or for a queueing hint of a plugin that rejected it:

- NodeUnschedulable, TaintToleration, NodeAffinity, NodeDeclaredFeatures: a new or changed node that passes.
- NodePorts: a new node, or the end of a pod with a conflicting port.
- NodeResourcesFit: a node that has gained enough room, or on which preemption may make it.
- VolumeRestrictions: the end of a pod with the same claim or disk, or a change of its claims or of nodes.
- NodeVolumeLimits: a change of pods with claims or of storage objects, or a new node.
- VolumeBinding, VolumeZone: a change of its claims or of storage objects, or a new or relabelled node.
- PodTopologySpread: a change of a pod that a constraint counts, or of the domains.
- InterPodAffinity: a change of a pod that a required term concerns, of nodes, or of a namespace's labels.
- DynamicResources: devices that are published or freed, or a change of its claims, of classes or of nodes.

A pod that has preempted others is also tried again after a change on its nominated node.
"""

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
