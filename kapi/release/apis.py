"""Which built-in kinds a cluster serves: those of its release and gates, changed by `--runtime-config`.

Source of the flag's syntax and precedence: apiserver pkg/server/resourceconfig/helpers.go.
"""

from dataclasses import replace

from kapi import kinds
from kapi.kinds.admissionregistration import mutatingadmissionpolicy, mutatingadmissionpolicybinding
from kapi.leniency import Leniency, LenientCase
from kapi.registry.kind import Kind
from kcore.bad_setting import BadSetting
from kcore.features.choice import ReleaseChoice
from kcore.features.gates import Gates, truth_of
from kcore.meta.gvk import Resource

BUILT_IN = (*kinds.KINDS, *kinds.GOVERNING, *kinds.VIRTUAL)
OPTIONAL_GROUPS = (
    'admissionregistration.k8s.io',
    'autoscaling',
    'batch',
    'metrics.k8s.io',
    'policy',
    'storagemigration.k8s.io',
)
"""The API groups that can be disabled, because no component needs them."""
_EARLY = frozenset({mutatingadmissionpolicy.KIND.resource, mutatingadmissionpolicybinding.KIND.resource})
"""Kinds that can be served before the Kubernetes release that introduced them.

An inherited cluster serves them unasked, because its stored policies must stay in force.
"""
_LEVELS = ('api/all', 'api/ga', 'api/beta', 'api/alpha')
_WITHOUT_KINDS = ('api/beta', 'authentication.k8s.io/v1beta1', 'authentication.k8s.io/v1beta1/selfsubjectreviews')
"""Keys that select nothing here. Clusters have stored them, and Kubernetes knows them."""


def served_kinds(choice: ReleaseChoice) -> list[Kind]:
    """The built-in kinds that a cluster with this release, gates and runtime config serves. Raises BadSetting."""
    gates = choice.gates
    settings = _settings(choice.runtime_config)
    found: list[Kind] = []
    named = set(_WITHOUT_KINDS)
    for kind in BUILT_IN:
        r = kind.resource
        is_open = not kind.gate or gates.is_enabled(kind.gate)
        is_extra = not is_open and r in _EARLY
        if not (is_open or is_extra):
            continue
        names = _names(r, is_early=is_extra)
        named.update(names)
        deciding = next((name for name in names if name in settings), '')
        if settings.get(deciding, is_open or (choice.is_inherited and r in _EARLY)):
            is_ahead = r in _EARLY and (is_extra or kind.gate in gates.changed)
            found.append(_with_warning(kind, gates) if is_ahead else kind)
        elif is_open and r.group not in OPTIONAL_GROUPS:
            raise BadSetting(
                f'--runtime-config: {deciding}=false would turn off {r.api_version}/{r.plural}, which Kubeling needs; '
                f'it can do without {", ".join(OPTIONAL_GROUPS)}'
            )
    groups = {'api', *(kind.resource.group for kind in BUILT_IN)}
    for name, state in settings.items():
        if name not in named and (state or name.partition('/')[0] not in groups):
            raise BadSetting(f'--runtime-config: Kubeling does not serve {name} at Kubernetes {gates.release}')
    return found


def _with_warning(kind: Kind, gates: Gates) -> Kind:
    what = f'{kind.resource.api_version} {kind.resource.kind}'
    text = f'{what} is not served by Kubernetes {gates.release}; it is available in v1.36+'
    return replace(kind, deprecation=Leniency(LenientCase.EARLY_KIND, text))


def _names(r: Resource, *, is_early: bool) -> tuple[str, ...]:
    """The keys of `--runtime-config` that select a resource, the most specific first."""
    version = r.api_version if r.group else 'api/v1'
    if is_early:  # its group and version are on anyway
        return f'{version}/{r.plural}', 'api/all'
    level = next((f'api/{word}' for word in ('beta', 'alpha') if word in r.version), 'api/ga')
    levels = () if r.group == 'metrics.k8s.io' else (level, 'api/all')  # upstream, another server has that group
    return f'{version}/{r.plural}', version, *levels


def _settings(texts: tuple[str, ...]) -> dict[str, bool]:
    found = {}
    for text in texts:
        name, _, word = (part.strip() for part in text.partition('='))
        state = truth_of(word) if word else True
        if state is None or not (name == 'v1' or name in _LEVELS or name.count('/') in (1, 2)):
            raise BadSetting(
                f'--runtime-config: write api/all, GROUP/VERSION or GROUP/VERSION/RESOURCE with =true or =false, '
                f'not {text!r}'
            )
        core = name in ('v1', 'api/legacy') or name.startswith(('v1/', '/v1'))
        found['api/' + name.lstrip('/').replace('api/legacy', 'v1') if core else name] = state
    return found
