"""envtest's `kube-apiserver`: turns upstream's flags into the settings of our API server, and runs it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from kapi import app
from kapi.config import ApiConfig
from kcore import imports, process
from kcore.env import Env
from kcore.tasks import BadSetting
from kctl.envtest.flags import Flags
from kctl.envtest.switches import highest
from kctl.local import nearest

RENAMED = {
    'client-ca-file': 'client_ca',
    'tls-cert-file': 'tls_cert',
    'tls-private-key-file': 'tls_key',
    'kubelet-client-certificate': 'kubelet_client_cert',
    'kubelet-certificate-authority': 'kubelet_ca',
}
"""Upstream's flags whose setting has another name. All other settings have the name of their flag."""
HARMLESS = ('advertise-address', 'allow-privileged', 'insecure-port', 'insecure-bind-address', 'v')
ABSENT_PLUGINS = (
    'AlwaysAdmit', 'AlwaysDeny', 'EventRateLimit', 'ExtendedResourceToleration', 'ImagePolicyWebhook',
    'LimitPodHardAntiAffinityTopology', 'NamespaceAutoProvision', 'NamespaceExists', 'PodNodeSelector',
    'PodTolerationRestriction',
)  # fmt: skip
"""Upstream's admission plugins that Kubeling lacks. They are all off by default."""


def main(flags: Flags, warn: nearest.Warn) -> int:
    switch, folder = highest(flags.many('with')), Path(flags.one('cert-dir'))
    config = settings(flags, folder, warn)
    if not switch:
        return process.main('kube-apiserver', app.run, config)
    with imports.quickly():
        from kctl.envtest.controllers import Controllers  # noqa: PLC0415 — most suites run none

    controllers = Controllers(switch, config, folder / 'kubeling', Env.real())
    return process.main('kube-apiserver', controllers.run_with_server, controllers.api)


def settings(flags: Flags, cert_dir: Path, warn: nearest.Warn) -> ApiConfig:
    """The settings that the flags ask for. Raises BadSetting, ValidationError."""
    release = flags.one('kubernetes-version', '')
    wish = nearest.wish(release or None, flags.many('feature-gates'), flags.many('runtime-config'), warn)
    host = flags.one('bind-address', '127.0.0.1')
    found: dict[str, Any] = {
        'listen': f'{f"[{host}]" if ":" in host else host}:{flags.one("secure-port")}',
        'storage': f'kstore://{flags.address("etcd-servers")}',
        'tls_cert': cert_dir / 'apiserver.crt',
        'tls_key': cert_dir / 'apiserver.key',
        'kubernetes_version': release,
        'feature_gates': wish.feature_gates or (),
        'runtime_config': wish.runtime_config or (),
        **_ranges(flags, warn),
        **_plugins(flags, warn),
    }
    if (modes := flags.many('authorization-mode')) and ('RBAC' not in modes or 'AlwaysAllow' in modes):
        warn(f'--authorization-mode={",".join(modes)} is ignored: RBAC is always on')
    for name in list(flags.left):
        if field := ApiConfig.model_fields.get(setting := RENAMED.get(name, name.replace('-', '_'))):
            found[setting] = flags.many(name) if str(field.annotation).startswith('tuple[') else flags.one(name, '')
    if not found.get('client_ca'):
        raise BadSetting('--client-ca-file is required')
    flags.warn_of_rest(HARMLESS, warn)
    return ApiConfig(**{name: value for name, value in found.items() if value != ''})


def _ranges(flags: Flags, warn: nearest.Warn) -> dict[str, str]:
    first, *others = flags.many('service-cluster-ip-range') or ['10.0.0.0/24']
    if others:
        warn(f'--service-cluster-ip-range: {others[0]} is ignored: Services have one family of addresses')
    low, _, high = flags.one('service-node-port-range', '').partition('-')
    return {'service_cidr': first, 'node_port_min': low, 'node_port_max': high}


def _plugins(flags: Flags, warn: nearest.Warn) -> dict[str, list[str]]:
    on, off = flags.many('enable-admission-plugins'), flags.many('disable-admission-plugins')
    for name in on:
        if name in ABSENT_PLUGINS:
            warn(f'--enable-admission-plugins: {name} is ignored: Kubeling has no such plugin')
    return {
        'enable_admission_plugins': [name for name in on if name not in ABSENT_PLUGINS],
        'disable_admission_plugins': [name for name in off if name not in ABSENT_PLUGINS],
    }
