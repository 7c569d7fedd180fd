"""The features that nodes list in `status.declaredFeatures`, and those that a pod needs of its node.

Source: component-helpers/nodedeclaredfeatures/features. Each feature has the name of its gate.
"""

from kcore.features.gates import Gates
from kcore.meta.objects import Obj, spec_of
from kcore.meta.restarts import can_restart_all

WEBSOCKET_FEATURE = 'ExtendWebSocketsToKubelet'
POD_RESIZE = 'InPlacePodLevelResourcesVerticalScaling'
INIT_RESIZE = 'InPlacePodVerticalScalingInitContainers'
RESTART_ALL = 'RestartAllContainersOnContainerExits'


def declared_features(gates: Gates) -> list[str]:
    """The features of a node, sorted."""
    features = (
        (WEBSOCKET_FEATURE, POD_RESIZE, INIT_RESIZE, RESTART_ALL) if gates.is_enabled('NodeDeclaredFeatures') else ()
    )
    return [name for name in features if gates.is_enabled(name)]


def needed_features(pod: Obj, gates: Gates) -> frozenset[str]:
    """The features that a node needs to get this pod."""
    return frozenset(
        {RESTART_ALL} if gates.is_enabled('NodeDeclaredFeatures') and can_restart_all(spec_of(pod)) else ()
    )


def needed_to_update(old: Obj, new: Obj, gates: Gates) -> frozenset[str]:
    """The features that a pod's node needs to follow this change."""
    if not gates.is_enabled('NodeDeclaredFeatures'):
        return frozenset()
    before = spec_of(old)
    after = spec_of(new)
    inits = zip(before.get('initContainers') or (), after.get('initContainers') or (), strict=False)
    changes = {
        POD_RESIZE: _is_resized(before, after),
        INIT_RESIZE: any(_is_resized(a, b) for a, b in inits if a.get('restartPolicy') != 'Always'),
    }
    return frozenset(name for name, changed in changes.items() if changed)


def _is_resized(before: Obj, after: Obj) -> bool:
    return (before.get('resources') or {}) != (after.get('resources') or {})
