"""Turns the flags of upstream's `kube-apiserver` into the settings of ours, for envtest and for kind."""

import re
from typing import Any, get_origin

from kapi.config import ApiConfig
from kcore.bad_setting import BadSetting
from kcore.meta.times import duration_ns
from kubeling.cluster.compat import nearest
from kubeling.cluster.compat.flags import Flags

RENAMED = {
    'client-ca-file': 'client_ca',
    'tls-cert-file': 'tls_cert',
    'tls-private-key-file': 'tls_key',
    'kubelet-client-certificate': 'kubelet_client_cert',
    'kubelet-certificate-authority': 'kubelet_ca',
}
"""Upstream's flags whose setting has another name. All other settings have the name of their flag."""
DURATIONS = {
    'request-timeout': 1,
    'event-ttl': 10,
    'authentication-token-webhook-cache-ttl': 0,
    'authorization-webhook-cache-authorized-ttl': 0,
    'authorization-webhook-cache-unauthorized-ttl': 0,
}
"""Upstream's flags that take a duration, each with its fewest seconds. The name of the setting ends with `_s`."""
ABSENT_PLUGINS = (
    'AlwaysAdmit', 'AlwaysDeny', 'EventRateLimit', 'ExtendedResourceToleration', 'ImagePolicyWebhook',
    'LimitPodHardAntiAffinityTopology', 'NamespaceAutoProvision', 'NamespaceExists', 'PodNodeSelector',
    'PodTolerationRestriction',
)  # fmt: skip
"""Upstream's admission plugins that Kubeling lacks. They are all off by default."""
NO_AUDIT_POLICY = '--audit-log-path is ignored without --audit-policy-file'


def translate(flags: Flags, warn: nearest.Warn) -> dict[str, Any]:
    """Take out the flags that have a setting, and return those settings. Raises BadSetting."""
    found: dict[str, Any] = {
        'oidc_required_claim': flags.each('oidc-required-claim'),
        'service_account_key_file': flags.each('service-account-key-file'),
        **_node_ports(flags),
        **_durations(flags, warn),
        **_issuer(flags, warn),
        **_plugins(flags, warn),
        'authorization_mode': _authorization_modes(flags, warn),
    }
    for name in list(flags.left):
        setting = RENAMED.get(name, name.replace('-', '_'))
        field = ApiConfig.model_fields.get(setting)
        if field:
            found[setting] = flags.many(name) if get_origin(field.annotation) is tuple else flags.one(name, '')
    for webhook in ('authentication_token_webhook', 'authorization_webhook'):
        if found.get(f'{webhook}_config_file'):
            found.setdefault(f'{webhook}_version', 'v1beta1')  # upstream's default; ours is v1
    if not found.get('audit_policy_file') and found.pop('audit_log_path', ''):
        warn(NO_AUDIT_POLICY)
    if not found.get('audit_log_path') and found.pop('audit_policy_file', ''):
        warn('--audit-policy-file is ignored without --audit-log-path')
    return {name: value for name, value in found.items() if value not in ('', [])}


def seconds(name: str, text: str) -> float:
    """The value of a flag or field that takes a duration of Go. Raises BadSetting."""
    try:
        return duration_ns(text) / 1e9
    except ValueError as e:
        raise BadSetting(f'{name}: {e}') from None


def release(flags: Flags, warn: nearest.Warn) -> str:
    """The release to serve. `--emulated-version` may name other components beside `kube`."""
    asked = flags.one('kubernetes-version', '')
    for entry in flags.many('emulated-version'):
        component, _, version = entry.rpartition('=')
        if component not in ('', 'kube'):
            continue
        found = re.fullmatch(r'v?1\.([0-9]{1,3})', version)
        if not found:
            raise BadSetting(f'--emulated-version must be a release such as 1.35, not {version!r}')
        asked = nearest.release(int(found[1]), '--emulated-version', warn)
    return asked


def _node_ports(flags: Flags) -> dict[str, int]:
    """The bounds of `PORT`, `FIRST-LAST` or `FIRST+OFFSET`. Source: apimachinery pkg/util/net/port_range.go."""
    text = flags.one('service-node-port-range', '').strip()
    if not text:
        return {}
    found = re.fullmatch(r'([0-9]{1,5})(?:([-+])([0-9]{1,5}))?', text)
    if not found:
        raise BadSetting(f'--service-node-port-range must be PORT, FIRST-LAST or FIRST+OFFSET, not {text!r}')
    first = int(found[1])
    last = int(found[3]) if found[2] == '-' else first + int(found[3] or 0)
    return {'node_port_min': max(first, 1), 'node_port_max': last}


def _durations(flags: Flags, warn: nearest.Warn) -> dict[str, int]:
    found = {}
    for name, least in DURATIONS.items():
        text = flags.one(name, '')
        if not text:
            continue
        duration_s = round(seconds(f'--{name}', text))
        if duration_s < least:
            warn(f'--{name}={text} is ignored: it must be at least {least}s')
        else:
            found[f'{name.replace("-", "_")}_s'] = duration_s
    return found


def _issuer(flags: Flags, warn: nearest.Warn) -> dict[str, Any]:
    """The settings for `--service-account-issuer`.

    The first issuer signs tokens. All of them are the audiences, unless `--api-audiences` names others.
    """
    issuers = flags.each('service-account-issuer')
    if not issuers:
        return {}
    for issuer in issuers[1:]:
        warn(f'--service-account-issuer: tokens of {issuer} are not accepted, only those of the first issuer')
    return {'service_account_issuer': issuers[0], 'api_audiences': issuers}


def _authorization_modes(flags: Flags, warn: nearest.Warn) -> list[str]:
    modes = flags.many('authorization-mode')
    if 'ABAC' in modes:
        warn('--authorization-mode: ABAC is ignored: Kubeling has no such mode')
    return [mode for mode in modes if mode != 'ABAC']


def _plugins(flags: Flags, warn: nearest.Warn) -> dict[str, list[str]]:
    on = flags.many('enable-admission-plugins')
    off = flags.many('disable-admission-plugins')
    for name in on:
        if name in ABSENT_PLUGINS:
            warn(f'--enable-admission-plugins: {name} is ignored: Kubeling has no such plugin')
    return {
        'enable_admission_plugins': [name for name in on if name not in ABSENT_PLUGINS],
        'disable_admission_plugins': [name for name in off if name not in ABSENT_PLUGINS],
    }
