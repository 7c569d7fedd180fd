"""The AdmissionConfiguration of `--admission-control-config-file`. As upstream, it is read only at the start.

Source: apiserver pkg/admission/config.go.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from kapi.admission.manifests import FLAG, KINDS
from kapi.admission.podsecurity.settings import PodSecuritySettings, read_settings
from kapi.configfile import parse_strictly, warn_of_ignored
from kcore import gostruct
from kcore.bad_setting import BadSetting
from kcore.env import Disk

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


@dataclass(slots=True)
class _DirectorySettings:
    """The configuration of a plugin for webhooks or policies."""

    api_version: str = ''
    kind: str = ''
    static_manifests_dir: str = ''
    kube_config_file: str = ''


def load_settings(file: Path | None, disk: Disk, locate: Callable[[str], Path] = Path) -> AdmissionSettings:
    """The settings in a file, and in those that it names, which `locate` finds. Raises BadSetting."""
    settings = AdmissionSettings()
    if file is None:
        return settings
    try:
        for plugin in parse_strictly(disk.read(file), file, partial(_configure_inline, settings, file)):
            own = file.parent / locate(plugin.path)
            parse_strictly(disk.read(own), own, partial(_configure, settings, plugin.name))
    except (OSError, BadSetting) as e:
        raise BadSetting(f'{FLAG}: {e}') from None
    settings.directories = {plugin: locate(str(folder)) for plugin, folder in settings.directories.items()}
    return settings


def _configure_inline(settings: AdmissionSettings, file: Path, document: Any) -> list[_Plugin]:
    """Apply an AdmissionConfiguration, and return the plugins that have a file of their own. Raises ValueError."""
    found = gostruct.read(_File, document, strict=True)
    if found.api_version not in _API_VERSIONS or found.kind != 'AdmissionConfiguration':
        raise ValueError(f'is not an AdmissionConfiguration of {_API_VERSIONS[0]}')
    with_files = []
    for index, plugin in enumerate(found.plugins):
        at = f'plugins[{index}]'
        if plugin.name not in ('PodSecurity', *KINDS):
            raise ValueError(f'{at}.name: only PodSecurity, {", ".join(KINDS)} can be configured, not "{plugin.name}"')
        if any(earlier.name == plugin.name for earlier in found.plugins[:index]):
            warn_of_ignored(file, f'{at}: {plugin.name} is configured twice, and the first entry counts')
            continue
        if plugin.configuration is None and plugin.path:
            with_files.append(plugin)
            continue
        try:
            _configure(settings, plugin.name, plugin.configuration)
        except ValueError as e:
            raise ValueError(f'{at}.configuration.{e}') from None
    return with_files


def _configure(settings: AdmissionSettings, plugin: str, document: Any) -> None:
    """Apply the configuration of one plugin. Raises ValueError, whose text begins with the field."""
    if plugin == 'PodSecurity':
        settings.pod_security = PodSecuritySettings() if document is None else read_settings(document)
        return
    found = gostruct.read(_DirectorySettings, document, strict=True)
    if found.kube_config_file:
        raise ValueError('kubeConfigFile: is not supported')
    if not Path(found.static_manifests_dir).is_absolute():
        raise ValueError('staticManifestsDir: must be an absolute path')
    settings.directories[plugin] = Path(found.static_manifests_dir)
