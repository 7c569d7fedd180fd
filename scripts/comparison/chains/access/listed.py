"""The deliberate differences in authentication and authorization, each with its row in the manual."""

from __future__ import annotations

from scripts.comparison.chains.verdicts import Listed

_AGENT_READS = (
    r'^GET /api/v1/(watch/)?nodes\b.*system:node:n.*system:nodes',
    r"system:node:n.*system:nodes.*'verb': '(get|list|watch)'.*'(nodes|namespaces)', 'subresource': ''",
    r"system:node:n.*system:nodes.*'verb': '(list|watch)'.*'(endpointslices|networkpolicies)', 'subresource': ''",
)
LISTED = (
    Listed('A node may read all Nodes', here='^allowed: true', given='|'.join(_AGENT_READS), has_consequences=True),
    Listed(
        'An invalid client certificate fails',
        here='^response.code: 0',
        given="issuer='foreign'|'withheld'|usage='(server|any|encipherment)'|days_left=(-1|3)",
        has_consequences=True,
    ),
    Listed(
        'A service account token is accepted',
        here='^allowed: true',
        given=r"key='accounts'.*'nbf': FromNow\(seconds=200\)",
        has_consequences=True,
    ),
    Listed(
        'With `--anonymous-auth=false`',
        there='^response.code: 401',
        given=r'^(GET|HEAD) /(version|livez|healthz|readyz)\S* \(with flags\)',
        has_consequences=True,
    ),
    Listed(
        'The `--oidc-*` flags refuse',
        there='^response.status.*"system:(admin|masters)"',
        given=r"key='provider'.*'system:(admin|masters)'.*\(with flags\)",
        has_consequences=True,
    ),
    Listed(
        'Secrets, TokenReviews and',
        here=r'^audit.responseStatus.(message|reason|details): <absent>',
        given=r'^(?!GET)\S+ \S+/(secrets|token)\b',
    ),
    Listed('There are more ClusterRoles', there=r'^response.status.\w+Rules.*(/loki/|/kubeling/|/selfnode).*<absent>$'),
    Listed(
        'A PUT that creates a role or binding',
        there='^reviews',
        given=r'^PUT /apis/rbac\S+/(new|other)\?',
    ),
)
