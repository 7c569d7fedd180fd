"""envtest's `kube-apiserver`: turns upstream's flags into the settings of our API server, and runs it."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from kapi import app
from kapi.config import ApiConfig
from kcore import imports, process
from kcore.env import Env
from kcore.ip import join_address
from kcore.meta.times import duration_ns
from kcore.tasks import BadSetting
from kubeling.cluster.compat import nearest
from kubeling.cluster.compat.envtest.switches import highest
from kubeling.cluster.compat.flags import Flags

RENAMED = {
    'client-ca-file': 'client_ca',
    'tls-cert-file': 'tls_cert',
    'tls-private-key-file': 'tls_key',
    'kubelet-client-certificate': 'kubelet_client_cert',
    'kubelet-certificate-authority': 'kubelet_ca',
}
"""Upstream's flags whose setting has another name. All other settings have the name of their flag."""
DURATIONS = {'request-timeout': ('request_timeout_s', 1), 'event-ttl': ('event_ttl_s', 10)}
"""Upstream's flags that take a duration, each with its setting and the fewest seconds that this takes."""
HARMLESS = ('advertise-address', 'allow-privileged', 'insecure-port', 'insecure-bind-address', 'v')
ABSENT_PLUGINS = (
    'AlwaysAdmit', 'AlwaysDeny', 'EventRateLimit', 'ExtendedResourceToleration', 'ImagePolicyWebhook',
    'LimitPodHardAntiAffinityTopology', 'NamespaceAutoProvision', 'NamespaceExists', 'PodNodeSelector',
    'PodTolerationRestriction',
)  # fmt: skip
"""Upstream's admission plugins that Kubeling lacks. They are all off by default."""


def main(flags: Flags, warn: nearest.Warn) -> int:
    switch = highest(flags.many('with'))
    folder = Path(flags.one('cert-dir'))
    config = settings(flags, folder, warn)
    if not switch:
        return process.main('kube-apiserver', app.run, config)
    with imports.quickly():
        from kubeling.cluster.compat.envtest.controllers import Controllers  # noqa: PLC0415 — most suites run none

    controllers = Controllers(switch, config, folder / 'kubeling', Env.real())
    return process.main('kube-apiserver', controllers.run_with_server, controllers.api)


def settings(flags: Flags, cert_dir: Path, warn: nearest.Warn) -> ApiConfig:
    """The settings that the flags ask for. Raises BadSetting, ValidationError."""
    release = _release(flags, warn)
    gates = [gate.removeprefix('kube:') for gate in flags.many('feature-gates')]
    requested = nearest.choice(release or None, gates, flags.many('runtime-config'), warn)
    host = flags.one('bind-address', '127.0.0.1')
    found: dict[str, Any] = {
        'listen': join_address(host, flags.one('secure-port')),
        'storage': f'kstore://{",".join(flags.addresses("etcd-servers"))}',
        'tls_cert': cert_dir / 'apiserver.crt',
        'tls_key': cert_dir / 'apiserver.key',
        'kubernetes_version': release,
        'feature_gates': requested.feature_gates or (),
        'runtime_config': requested.runtime_config or (),
        'oidc_required_claim': flags.each('oidc-required-claim'),
        'service_account_key_file': flags.each('service-account-key-file'),
        'service_cidr': ','.join(flags.many('service-cluster-ip-range')) or '10.0.0.0/24',
        **_node_ports(flags),
        **_durations(flags, warn),
        **_issuer(flags, warn),
        **_plugins(flags, warn),
    }
    modes = flags.many('authorization-mode')
    if modes and ('RBAC' not in modes or 'AlwaysAllow' in modes):
        warn(f'--authorization-mode={",".join(modes)} is ignored: RBAC is always on')
    for name in list(flags.left):
        setting = RENAMED.get(name, name.replace('-', '_'))
        field = ApiConfig.model_fields.get(setting)
        if field:
            found[setting] = flags.many(name) if str(field.annotation).startswith('tuple[') else flags.one(name, '')
    if not found.get('client_ca'):
        raise BadSetting('--client-ca-file is required')
    if not found.get('audit_log_path') and found.pop('audit_policy_file', ''):
        warn('--audit-policy-file is ignored without --audit-log-path')
    flags.warn_of_rest(HARMLESS, warn)
    return ApiConfig(**{name: value for name, value in found.items() if value != ''})


def _release(flags: Flags, warn: nearest.Warn) -> str:
    """The release to serve. `--emulated-version` may name other components beside `kube`."""
    release = flags.one('kubernetes-version', '')
    for entry in flags.many('emulated-version'):
        component, _, version = entry.rpartition('=')
        if component not in ('', 'kube'):
            continue
        found = re.fullmatch(r'v?1\.([0-9]{1,3})', version)
        if not found:
            raise BadSetting(f'--emulated-version must be a release such as 1.35, not {version!r}')
        release = nearest.release(int(found[1]), '--emulated-version', warn)
    return release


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
    for name, (setting, least) in DURATIONS.items():
        text = flags.one(name, '')
        if not text:
            continue
        try:
            seconds = round(duration_ns(text) / 1e9)
        except ValueError as e:
            raise BadSetting(f'--{name}: {e}') from None
        if seconds < least:
            warn(f'--{name}={text} is ignored: it must be at least {least}s')
        else:
            found[setting] = seconds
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
