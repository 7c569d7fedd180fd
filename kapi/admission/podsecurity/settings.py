"""The cluster's PodSecurityConfiguration, and the policy that it gives a namespace together with its labels. Pure.

Source: k8s.io/pod-security-admission admission/api/{load,validation}, api/helpers.go.
"""

from dataclasses import dataclass, field
from typing import Any, NamedTuple

from kapi.admission.podsecurity.checks import LEVELS, Level, version_of
from kcore import gostruct
from kcore.meta import names
from kcore.meta.objects import Obj, labels_of, name_of, spec_of

PREFIX = 'pod-security.kubernetes.io/'
MODES = ('enforce', 'audit', 'warn')
KEYS = tuple(key for mode in MODES for key in (mode, f'{mode}-version'))
"""The keys of the defaults, and after PREFIX those of a namespace's labels."""
_API_VERSIONS = tuple(f'pod-security.admission.config.k8s.io/{version}' for version in ('v1', 'v1beta1', 'v1alpha1'))


class Standard(NamedTuple):
    """A level of the Pod Security Standards in one version."""

    level: Level
    version: str

    def __str__(self) -> str:
        return f'{self.level}:{self.version}'

    def is_stricter_than(self, other: Standard) -> bool:
        return LEVELS.index(self.level) > LEVELS.index(other.level)


class NamespacePolicy(NamedTuple):
    enforce: Standard
    audit: Standard
    warn: Standard

    def restrictions(self) -> dict[str, Standard]:
        """The standard of each mode that is not `privileged`."""
        return {mode: found for mode, found in zip(MODES, self, strict=True) if found.level != 'privileged'}


@dataclass(frozen=True, slots=True)
class Exemptions:
    usernames: tuple[str, ...] = ()
    namespaces: tuple[str, ...] = ()
    runtime_classes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PodSecuritySettings:
    """A PodSecurityConfiguration. The default one restricts and exempts nothing."""

    api_version: str = ''
    kind: str = ''
    defaults: dict[str, str] = field(default_factory=dict)
    exemptions: Exemptions = Exemptions()

    def exempts(self, template: Obj) -> bool:
        """Whether a pod, or a template of pods, has an exempt runtime class."""
        return spec_of(template).get('runtimeClassName') in self.exemptions.runtime_classes

    def enforced_level(self, namespace: Obj) -> Level:
        if name_of(namespace) in self.exemptions.namespaces:
            return 'privileged'
        return self._standard(labels_of(namespace), 'enforce').level

    def policy(self, labels: Obj) -> NamespacePolicy:
        """The policy of a namespace. Without a label for `warn`, that mode follows a stricter label for `enforce`."""
        enforce, audit, warn = (self._standard(labels, mode) for mode in MODES)
        if (
            f'{PREFIX}warn' not in labels
            and labels.get(f'{PREFIX}enforce') in LEVELS
            and enforce.is_stricter_than(warn)
        ):
            warn = Standard(enforce.level, labels.get(f'{PREFIX}warn-version', enforce.version))
        return NamespacePolicy(enforce, audit, warn)

    def _standard(self, labels: Obj, mode: str) -> Standard:
        level = labels.get(f'{PREFIX}{mode}', self.defaults.get(mode) or 'privileged')
        version = labels.get(f'{PREFIX}{mode}-version') or self.defaults.get(f'{mode}-version') or 'latest'
        if level not in LEVELS:  # such a label was stored while the plugin was disabled
            return Standard('restricted' if mode == 'enforce' else 'privileged', version)
        return Standard(level, version)


def complaint(key: str, value: str) -> str:
    """Why a value is invalid for one of KEYS, or ''."""
    if key in MODES:
        return '' if value in LEVELS else 'must be one of privileged, baseline, restricted'
    return '' if version_of(value, (1, 0)) else 'must be "latest" or "v1.x"'


def read_settings(document: Any) -> PodSecuritySettings:
    """Read and validate a parsed PodSecurityConfiguration. Raises ValueError."""
    settings = gostruct.read(PodSecuritySettings, document, strict=True)
    if settings.api_version not in _API_VERSIONS or settings.kind != 'PodSecurityConfiguration':
        raise ValueError(f'kind: must be a PodSecurityConfiguration of {_API_VERSIONS[0]}')
    for key, value in settings.defaults.items():
        why = value and complaint(key, value) if key in KEYS else 'unknown field'
        if why:
            raise ValueError(f'defaults.{key}: {why}')
    exemptions = settings.exemptions
    _check_names('namespaces', exemptions.namespaces, names.dns_label)
    _check_names('runtimeClasses', exemptions.runtime_classes, names.dns_subdomain)
    _check_names('usernames', exemptions.usernames, lambda name: () if name else ('username must not be empty',))
    return settings


def _check_names(key: str, given: tuple[str, ...], check: names.NameCheck) -> None:
    seen = set()
    for index, name in enumerate(given):
        why = 'is listed twice' if name in seen else ', '.join(check(name))
        if why:
            raise ValueError(f'exemptions.{key}[{index}]: "{name}": {why}')
        seen.add(name)
