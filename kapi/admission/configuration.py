"""The AdmissionConfiguration of `--admission-control-config-file`. As upstream, it is read only at the start.

Source: apiserver pkg/admission/config.go.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from kapi.admission.manifests import FLAG, KINDS
from kapi.admission.podsecurity.settings import PodSecuritySettings, read_settings
from kcore import gostruct, goyaml
from kcore.env import Disk
from kcore.tasks import BadSetting

_API_VERSIONS = ('apiserver.config.k8s.io/v1', 'apiserver.k8s.io/v1alpha1')


@dataclass(slots=True)
class AdmissionSettings:
    pod_security: PodSecuritySettings = field(default_factory=PodSecuritySettings)
    directories: dict[str, Path] = field(default_factory=dict)
    """The directory with the static manifests of each plugin that has one."""


@dataclass(slots=True)
class _Plugin:
    name: str = ''
    path: str = ''
    configuration: dict[str, Any] | None = None


@dataclass(slots=True)
class _File:
    api_version: str = ''
    kind: str = ''
    plugins: tuple[_Plugin, ...] = ()


def load_settings(file: Path | None, disk: Disk, locate: Callable[[str], Path] = Path) -> AdmissionSettings:
    """The settings in a file, and in those that it names, which `locate` finds. Raises BadSetting."""
    settings = AdmissionSettings()
    if file is None:
        return settings
    try:
        found = gostruct.read(_File, _document(file, disk))
        if found.api_version not in _API_VERSIONS or found.kind != 'AdmissionConfiguration':
            raise ValueError(f'{file} is not an AdmissionConfiguration of {_API_VERSIONS[0]}')
        for plugin in reversed(found.plugins):  # the first entry of a plugin holds
            document = plugin.configuration
            if document is None and plugin.path:
                document = _document(file.parent / locate(plugin.path), disk)
            _configure(settings, plugin.name, document)
    except (OSError, ValueError) as e:
        raise BadSetting(f'{FLAG}: {e}') from None
    settings.directories = {plugin: locate(str(folder)) for plugin, folder in settings.directories.items()}
    return settings


def _document(file: Path, disk: Disk) -> Any:
    try:
        return goyaml.load_settings(disk.read(file))
    except goyaml.ERRORS as e:
        raise ValueError(goyaml.complaint(e, file)) from None


def _configure(settings: AdmissionSettings, plugin: str, document: Any) -> None:
    try:
        if plugin == 'PodSecurity':
            settings.pod_security = PodSecuritySettings() if document is None else read_settings(document)
        elif plugin in KINDS:
            settings.directories[plugin] = _directory(document)
        else:
            raise ValueError(f'only PodSecurity, {", ".join(KINDS)} can be configured')
    except ValueError as e:
        raise ValueError(f'{plugin}: {e}') from None


def _directory(document: Any) -> Path:
    match document:
        case {'staticManifestsDir': str(directory), **rest} if Path(directory).is_absolute():
            others = [key for key, value in rest.items() if value and key not in {'apiVersion', 'kind'}]
            if others:
                raise ValueError(f'{others[0]} is not supported')
            return Path(directory)
    raise ValueError('staticManifestsDir must be an absolute path')
