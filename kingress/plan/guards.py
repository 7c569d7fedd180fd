"""Finds the annotations that restrict or steer traffic, among those that the proxy has not applied.

Source: kubernetes/ingress-nginx, docs/user-guide/nginx-configuration/annotations-risk.md, which lists all of its
annotations. They are recognised by their words, so that misspellings and the names of other controllers count too.
"""

import re

NOT_APPLIED = 'the built-in ingress cannot apply it, and it may restrict or steer traffic'
OF_HOST = 'server-snippet', 'auth-tls-', 'ssl-passthrough'
"""The beginnings of the annotations that apply to all paths of a host, including those of other Ingresses."""
HARMLESS = frozenset({
    # They tune buffers, caches, connections and the order of equal endpoints.
    'auth-cache-duration', 'auth-cache-key', 'auth-keepalive', 'auth-keepalive-requests', 'auth-keepalive-share-vars',
    'auth-keepalive-timeout', 'client-body-buffer-size', 'http2-push-preload', 'load-balance', 'proxy-buffering',
    'proxy-buffers-number', 'proxy-busy-buffers-size', 'proxy-max-temp-file-size', 'proxy-next-upstream-timeout',
    'relative-redirects', 'session-cookie-change-on-failure', 'session-cookie-conditional-samesite-none',
    'ssl-prefer-server-ciphers', 'use-port-in-redirects',
    # They log or trace.
    'enable-access-log', 'enable-opentelemetry', 'enable-rewrite-log', 'modsecurity-transaction-id',
    'opentelemetry-operation-name', 'opentelemetry-trust-incoming-span',
    # They are left only if what they refine is off, or closes the Ingress.
    'affinity-canary-behavior', 'affinity-mode', 'auth-realm', 'disable-proxy-intercept-errors', 'enable-global-auth',
    'fastcgi-index', 'fastcgi-params-configmap', 'limit-allowlist', 'limit-rate-after', 'limit-whitelist',
    'mirror-host', 'mirror-request-body', 'proxy-redirect-to', 'proxy-ssl-verify-depth',
    # Earlier releases of ingress-nginx had it.
    'session-cookie-hash',
})  # fmt: skip
"""The annotations of ingress-nginx that neither restrict nor steer by themselves, whatever their words."""
_CONTROLLERS = re.compile(
    r'(.*\.)?ingress\.kubernetes\.io|nginx\.(org|com)|haproxy\.(org|com)|haproxy-ingress\.github\.io|konghq\.com'
    r'|projectcontour\.io|ingress\.cilium\.io|k8s\.apisix\.apache\.org|haproxy\.router\.openshift\.io'
    r'|networking\.gke\.io|cloud\.google\.com'
).fullmatch
_PROTECTS = re.compile(
    r'auth|snippet|(allow|deny|white|black|block)-?list|source-range|cidrs|modsecurity|owasp|waf|jwt|passthrough'
    r'|ssl-verify|middlewares|tls\.options|plugin|policies'
).search
"""Words for a log-in, raw configuration, a list of clients, a firewall, a check of certificates, or another
controller's objects, which may hold any of these. A false alarm costs a 503 and an event; a miss opens a backend."""
_STEERS = re.compile(
    r'limit|max-?conn|(allow|block)-(http-)?methods$(?<!cors-allow-methods)|^methods$|ciphers|ssl-policy|tls-minimum'
    r'|canary|weight|blue-green|mirror|affinity|sticky|persistence|hash|lb-method|alias|route-acl|serverstransport'
    r'|redirect|rewrite|(to|force)-https|strip-?path|^path$|modifier|regex|matcher|(path|rule)-type|priority'
    r'|^(actions|conditions|headers)\.|custom-(headers|http-errors)|http-version|frontendconfig|backend-config'
).search
"""Words for a limit, for the choice of a backend, for a change or match of the URL, and for a changed response."""
_OFF = frozenset({'', 'false', 'off', 'none'})
_NEUTRAL = _OFF | {'0', 'disabled', '1.1', 'round_robin'}
"""The values with which nothing is steered. The last two are the defaults of an HTTP version and of balancing."""


def is_of_a_controller(key: str) -> bool:
    return bool(_CONTROLLERS(key.lower().rpartition('/')[0]))


def _judged_name(key: str) -> str:
    """The name whose words decide; empty for an annotation that is known to be harmless, or is no controller's."""
    name = key.lower().rpartition('/')[2]
    return name if is_of_a_controller(key) and name not in HARMLESS else ''


def protects(key: str, value: str) -> bool:
    """Whether an annotation may decide who reaches a backend."""
    name = _judged_name(key)
    return bool(_PROTECTS(name)) and (name.endswith(('-url', '-secret')) or value.strip().lower() not in _OFF)


def steers(key: str, value: str) -> bool:
    """Whether an annotation may limit requests, or change where they go."""
    return bool(_STEERS(_judged_name(key))) and value.strip().lower() not in _NEUTRAL
