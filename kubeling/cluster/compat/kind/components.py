"""Turns the flags and the configuration of upstream's components into flags of ours."""

import json
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, get_args

from pydantic_core import ValidationError

from kapi.config import ApiConfig
from kcontrol.config import ControlConfig
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.settings import Config, explain
from knode.node.config import NodeConfig
from kubeling.cluster.compat import apiserver
from kubeling.cluster.compat.flags import Flags
from kubeling.cluster.compat.kind.patches import Fields
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.settings.model import OWN_ADDRESS

Settings = dict[str, Any]
Locate = Callable[[str], str | None]
"""Finds the file of this machine that a component would see at a path."""

OWN_API_FLAGS = (
    *apiserver.RENAMED,
    *('kubelet-client-key', 'proxy-client-cert-file', 'proxy-client-key-file'),
    *('requestheader-client-ca-file', 'requestheader-allowed-names'),
)
"""The flags for the certificates by which the components know each other."""
OWN_ADDRESS_FLAGS = ('advertise-address', 'bind-address', 'secure-port', 'etcd-servers', 'egress-selector-config-file')
"""The flags that would open upstream's programs to other machines, or cut them off from the other components."""
_INNER_PATH = re.compile(
    r"""^[^#\n]*(?:path|File|certificate-authority|client-certificate|client-key)["']?: *["']?(/[^\s"',}]+)""",
    re.MULTILINE,
)
"""A field that names another file, in a configuration of upstream's programs or in a kubeconfig."""
MANAGER_FLAGS = {
    'controllers': 'controllers',
    'cluster-signing-duration': 'cluster_signing_duration_s',
    'leader-elect-lease-duration': 'lease_duration_s',
    'leader-elect-renew-deadline': 'renew_deadline_s',
    'leader-elect-retry-period': 'retry_period_s',
    'legacy-service-account-token-clean-up-period': 'legacy_service_account_token_clean_up_period_s',
    'node-monitor-grace-period': 'node_monitor_grace_period_s',
    'node-monitor-period': 'node_monitor_period_s',
    'node-startup-grace-period': 'node_startup_grace_period_s',
    'terminated-pod-gc-threshold': 'terminated_pod_gc_threshold',
}
KUBELET_SETTINGS = {
    'event_burst': ('eventBurst', 'event-burst'),
    'event_qps': ('eventRecordQPS', 'event-qps'),
    'eviction_hard': ('evictionHard', 'eviction-hard'),
    'eviction_max_pod_grace_period': ('evictionMaxPodGracePeriod', 'eviction-max-pod-grace-period'),
    'eviction_minimum_reclaim': ('evictionMinimumReclaim', 'eviction-minimum-reclaim'),
    'eviction_pressure_transition_period_s': (
        'evictionPressureTransitionPeriod',
        'eviction-pressure-transition-period',
    ),
    'eviction_soft': ('evictionSoft', 'eviction-soft'),
    'eviction_soft_grace_period': ('evictionSoftGracePeriod', 'eviction-soft-grace-period'),
    'image_gc_high_threshold': ('imageGCHighThresholdPercent', 'image-gc-high-threshold'),
    'image_gc_low_threshold': ('imageGCLowThresholdPercent', 'image-gc-low-threshold'),
    'lease_duration_s': ('nodeLeaseDurationSeconds', ''),
    'max_container_restart_period_s': ('crashLoopBackOff.maxContainerRestartPeriod', ''),
    'max_parallel_image_pulls': ('maxParallelImagePulls', ''),
    'maximum_image_ttl_s': ('imageMaximumGCAge', ''),
    'minimum_image_ttl_s': ('imageMinimumGCAge', 'minimum-image-ttl-duration'),
    'pod_manifest_path': ('staticPodPath', 'pod-manifest-path'),
    'pod_pids_limit': ('podPidsLimit', 'pod-max-pids'),
    'pods': ('maxPods', 'max-pods'),
    'read_only_listen': ('readOnlyPort', 'read-only-port'),
    'serialize_image_pulls': ('serializeImagePulls', 'serialize-image-pulls'),
    'shutdown_grace_period_critical_pods_s': ('shutdownGracePeriodCriticalPods', ''),
    'shutdown_grace_period_s': ('shutdownGracePeriod', ''),
    'status_period_s': ('nodeStatusReportFrequency', ''),
    'sync_frequency_s': ('syncFrequency', 'sync-frequency'),
    'volume_stats_period_s': ('volumeStatsAggPeriod', 'volume-stats-agg-period'),
}
"""The agent's settings, each with its field in a KubeletConfiguration and the kubelet's flag, if there is one."""
_ALWAYS_GIVEN = ('service_account_signing_key_file',)
"""The optional settings that every cluster has, and that others depend on."""
_THRESHOLDS = ('eviction_hard', 'eviction_soft')
_BY_SIGNAL = dict.fromkeys(_THRESHOLDS, '<') | {'eviction_minimum_reclaim': '=', 'eviction_soft_grace_period': '='}
"""The settings that are maps in the configuration, with the sign between a signal and its value in the flag."""


def of_api_server(flags: Flags, locate: Locate, audit_log: str, warn: Warn) -> list[str]:
    """Our flags for those of kube-apiserver. audit_log: the place of a log that no mount takes. Raises BadSetting."""
    for name in OWN_API_FLAGS:
        if flags.each(name):
            warn(f'--{name} is ignored: the cluster makes its own certificates')
    found = apiserver.translate(flags, warn)
    log = found.pop('audit_log_path', '')
    found = _with_files(ApiConfig, found, locate, warn)
    if log and 'audit_policy_file' not in found:
        warn(apiserver.NO_AUDIT_POLICY)
    elif log:
        mounted = log if log == '-' else locate(log)
        if not mounted:
            warn(f'no extraMounts lead to {log}, so the audit log is {audit_log}')
        found['audit_log_path'] = mounted or audit_log
    return _checked(ApiConfig, found)


def of_controller_manager(flags: Flags) -> list[str]:
    """Our flags for those of kube-controller-manager. Raises BadSetting."""
    found: Settings = {}
    for name, setting in MANAGER_FLAGS.items():
        text = flags.one(name, '')
        if text:
            found[setting] = apiserver.seconds(f'--{name}', text) if setting.endswith('_s') else text
    return _checked(ControlConfig, found)


def of_scheduler(flags: Flags, locate: Locate, warn: Warn) -> list[str]:
    """Our flags for those of kube-scheduler. Raises BadSetting."""
    file = flags.one('config', '')
    return _checked(ControlConfig, _with_files(ControlConfig, {'scheduler_config': file} if file else {}, locate, warn))


def for_upstream(flags: Flags, locate: Locate, audit_log: str, warn: Warn) -> list[str]:
    """The flags of a program that runs itself, with the files of this machine in the place of a node's.

    Raises BadSetting.
    """
    for name in (*OWN_API_FLAGS, *OWN_ADDRESS_FLAGS):
        if flags.each(name):
            warn(f'--{name} is ignored: the cluster chooses its own addresses and certificates')
    found = []
    for name in list(flags.left):
        for value in flags.left.pop(name):
            is_file = value.startswith('/') and name != 'authorization-always-allow-paths'
            located = locate(value) if is_file else value
            if located is None and name == 'audit-log-path':
                warn(f'no extraMounts lead to {value}, so the audit log is {audit_log}')
                located = audit_log
            if located is None:
                warn(f'{value} is ignored: no extraMounts lead to it')
                continue
            if is_file and 'config' in name:
                _refuse_inner_paths(name, Path(located), locate)
            found.append(f'{name}={located}')
    return found


def _refuse_inner_paths(flag: str, file: Path, locate: Locate) -> None:
    """Raise BadSetting if a configuration is missing, or names a mounted file. The program does not see the mounts."""
    try:
        text = Env.real().disk.read(file).decode(errors='replace')
    except OSError as e:
        raise BadSetting(f'--{flag}: cannot read {file}: {e.strerror}') from None
    for path in _INNER_PATH.findall(text):
        located = locate(path)
        if located not in {None, path}:
            raise BadSetting(f"--{flag}: {file} names {path}, but upstream's programs see no mounts; write {located}")


def of_kubelet(fields: Fields, flags: Flags, locate: Locate, warn: Warn) -> list[str]:
    """Our flags for a kubelet's configuration and its flags, which take precedence. Raises BadSetting."""
    found: Settings = {}
    for setting, (field, flag) in KUBELET_SETTINGS.items():
        if setting in _BY_SIGNAL:
            configured = ','.join(f'{key}{_BY_SIGNAL[setting]}{value}' for key, value in fields.below(field).items())
        else:
            configured = fields.text(field)
        text = flags.one(flag, configured)
        if text:
            found |= _kubelet_setting(setting, field, text)
    phases = fields.items('shutdownGracePeriodByPodPriority', dict)
    if phases:
        pairs = (f'{phase.get("priority", 0)}={phase.get("shutdownGracePeriodSeconds", 0)}' for phase in phases)
        found['shutdown_grace_period_by_pod_priority'] = ','.join(pairs)
    return _checked(NodeConfig, _with_files(NodeConfig, found, locate, warn))


def _kubelet_setting(setting: str, field: str, text: str) -> Settings:
    """The agent's settings for one of the kubelet. There, a period or a port of zero stands for the default."""
    if setting in _THRESHOLDS:  # these two shares turn a signal off, and a comma is an empty list
        return {setting: ','.join(part for part in text.split(',') if not part.endswith(('<0%', '<100%'))) or ','}
    if setting == 'lease_duration_s':
        duration_s = apiserver.seconds(field, f'{text}s')
        return {setting: text, 'heartbeat_s': duration_s / 4} if duration_s else {}
    if setting == 'max_parallel_image_pulls':
        return {setting: text, 'serialize_image_pulls': False} if text != '1' else {}
    if setting == 'read_only_listen':
        return {setting: f'{OWN_ADDRESS}:{text}'} if text != '0' else {}
    if setting.endswith('_s'):
        duration_s = apiserver.seconds(field, text)
        return {setting: duration_s} if duration_s else {}
    return {setting: text}


def _with_files(model: type[Config], settings: Settings, locate: Locate, warn: Warn) -> Settings:
    """The settings with the files of this machine in the place of a node's."""
    found = dict(settings)
    for name, value in settings.items():
        annotation = model.model_fields[name].annotation
        if Path not in (annotation, *get_args(annotation)):
            continue
        del found[name]
        for path in value if isinstance(value, list) else [value]:
            file = locate(path)
            if file is None:
                warn(f'{path} is ignored: no extraMounts lead to it')
            else:
                found[name] = [*found.get(name, ()), file] if isinstance(value, list) else file
    return found


def _checked(model: type[Config], settings: Mapping[str, Any]) -> list[str]:
    """The settings in the form of `component_flags`, once the component would take them. Raises BadSetting."""
    if not settings:
        return []
    fields = model.model_fields.items()
    required: Settings = {name: 'unused' for name, field in fields if field.is_required() or name in _ALWAYS_GIVEN}
    try:
        config = model(**(required | dict(settings)))
    except ValidationError as e:
        raise BadSetting('; '.join(explain(e))) from None
    flags = []
    for name, value in settings.items():
        flag = name.replace('_', '-')
        if model.model_fields[name].annotation is bool:
            flags.append(flag if getattr(config, name) else f'no-{flag}')
        else:
            flags.append(f'{flag}={json.dumps(value) if isinstance(value, list) else value}')
    return flags
