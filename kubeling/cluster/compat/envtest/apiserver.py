"""envtest's `kube-apiserver`: turns upstream's flags into the settings of our API server, and runs it."""

import os
from pathlib import Path
from typing import Any

from kapi import app
from kapi.config import ApiConfig
from kcore import imports, process
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.features.choice import ReleaseChoice, RequestedChoice
from kcore.ip import join_address
from kubeling.cluster.compat import apiserver, nearest
from kubeling.cluster.compat.envtest.switches import highest
from kubeling.cluster.compat.flags import Flags
from kubeling.cluster.settings.model import PACE_VARIABLE

HARMLESS = ('advertise-address', 'allow-privileged', 'insecure-port', 'insecure-bind-address', 'v')
UPSTREAM_DEFAULTS = {
    'enable_bootstrap_token_auth': False,
    'requestheader_username_headers': (),
    'requestheader_uid_headers': (),
    'requestheader_group_headers': (),
    'requestheader_extra_headers_prefix': (),
}
"""The credentials that our server accepts by default, and upstream's only with a flag."""


def main(flags: Flags, warn: nearest.Warn) -> int:
    if flags.one('version', 'false') != 'false':
        choice = ReleaseChoice.of(RequestedChoice(flags.one('kubernetes-version', '') or None))
        print(f'Kubernetes v{choice.gates.version}')
        return 0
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
    release = apiserver.release(flags, warn)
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
        'service_cidr': ','.join(flags.many('service-cluster-ip-range')) or '10.0.0.0/24',
    }
    found |= UPSTREAM_DEFAULTS | apiserver.translate(flags, warn)
    if not found.get('client_ca'):
        raise BadSetting('--client-ca-file is required')
    flags.warn_of_rest(HARMLESS, warn)
    found['pace'] = os.environ.get(PACE_VARIABLE, '')
    return ApiConfig(**{name: value for name, value in found.items() if value != ''})
