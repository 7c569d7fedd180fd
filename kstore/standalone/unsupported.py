"""The settings of etcd 3.3 to 3.6 that this store does not implement.

Such a setting is ignored with a warning, unless that would cost safety or data. Then the member does not start.
Source: etcd's server/embed/config.go and server/etcdmain/config.go.
"""

from collections.abc import Mapping

FIXED = {
    'auth-token': 'simple', 'enable-distributed-tracing': 'false', 'max-txn-ops': '128',
    'enable-lease-checkpoint': 'true', 'enable-lease-checkpoint-persist': 'true', 'enable-log-rotation': 'false',
    'enable-v2': 'false', 'initial-corrupt-check': 'true', 'logger': 'zap', 'metrics': 'basic',
    'peer-skip-client-san-verification': 'true', 'pre-vote': 'true', 'proxy': 'off', 'socket-reuse-address': 'true',
    'socket-reuse-port': 'false', 'strict-reconfig-check': 'true', 'tls-max-version': 'TLS1.3',
    'tls-min-version': 'TLS1.2', 'unsafe-no-fsync': 'false',
}  # fmt: skip
"""Settings with the one value that describes this store. That value gets no warning."""
HARMLESS = frozenset({
    'backend-batch-interval', 'backend-batch-limit', 'backend-bbolt-freelist-type',
    'bootstrap-defrag-threshold-megabytes', 'client-cert-file', 'client-key-file', 'compact-hash-check-enabled',
    'compact-hash-check-time', 'compaction-batch-limit', 'compaction-sleep-interval', 'debug', 'discovery-cacert',
    'discovery-cert', 'discovery-dial-timeout', 'discovery-fallback', 'discovery-insecure-skip-tls-verify',
    'discovery-insecure-transport', 'discovery-keepalive-time', 'discovery-keepalive-timeout', 'discovery-key',
    'discovery-password', 'discovery-proxy', 'discovery-request-timeout', 'discovery-srv-name', 'discovery-user',
    'distributed-tracing-address', 'distributed-tracing-instance-id', 'distributed-tracing-sampling-rate',
    'distributed-tracing-service-name', 'downgrade-check-time', 'enable-v2v3', 'feature-gates',
    'initial-election-tick-advance', 'listen-client-http-urls', 'log-format', 'log-output', 'log-package-levels',
    'log-rotation-config-json', 'max-learners', 'max-snapshots', 'max-wals', 'memory-mlock', 'peer-client-cert-file',
    'peer-client-key-file', 'proxy-dial-timeout', 'proxy-failure-wait', 'proxy-read-timeout', 'proxy-refresh-interval',
    'proxy-write-timeout', 'raft-read-timeout', 'raft-write-timeout', 'self-signed-cert-validity',
    'snapshot-catch-up-entries', 'snapshot-catchup-entries', 'socket-options', 'stop-grpc-service-on-defrag',
    'txn-mode-write-with-shared-buffer', 'v2-deprecation', 'wal-dir', 'warning-apply-duration',
    'warning-unary-request-duration',
})  # fmt: skip
"""Settings that are ignored with any value: tuning, logging, and the details of features that are refused."""
MEMBERSHIP = ('discovery', 'discovery-config', 'discovery-endpoints', 'discovery-srv', 'discovery-token', 'proxy')
"""Settings that say which cluster a process belongs to."""
TLS_RESTRICTIONS = {
    'listen-client-urls': (
        'ca-file', 'cipher-suites', 'client-cert-allowed-cn', 'client-cert-allowed-hostname', 'client-crl-file',
        'tls-min-version',
    ),
    'listen-peer-urls': (
        'cipher-suites', 'peer-ca-file', 'peer-cert-allowed-cn', 'peer-cert-allowed-hostname', 'peer-crl-file',
        'peer-skip-client-san-verification', 'tls-min-version',
    ),
}  # fmt: skip
"""Settings that restrict TLS connections, by the URLs that they apply to. Without https they have no effect."""
NAMES = HARMLESS.union(FIXED, MEMBERSHIP, *TLS_RESTRICTIONS.values())
_BOOLEANS = {'1': 'true', 't': 'true', 'true': 'true', '0': 'false', 'f': 'false', 'false': 'false'}


def describes_store(name: str, value: str) -> bool:
    """Whether a setting asks for what this store does anyway."""
    value = _BOOLEANS.get(value.lower(), value)
    return value == FIXED.get(name) or (name, value) == ('proxy', 'false')  # YAML reads a bare `off` as false


def harm(name: str, settings: Mapping[str, str]) -> str:
    """What would go wrong if one of a member's settings were ignored; empty if nothing would."""
    if name in MEMBERSHIP:
        return 'this member could start a separate cluster'
    if any(name in names and 'https:' in settings.get(urls, '') for urls, names in TLS_RESTRICTIONS.items()):
        return 'this member would accept TLS connections that it forbids'
    return ''
