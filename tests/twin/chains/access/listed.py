"""The deliberate differences in authentication and authorization, each with its row in the manual."""

from tests.twin.chains.verdicts import ONLY_WE_ALLOW, ONLY_WE_REFUSE, Consequence, Listed

_AGENT_READS = (
    r'^GET /api/v1/(watch/)?nodes\b.*system:node:n.*system:nodes',
    r"system:node:n.*system:nodes.*'verb': '(get|list|watch)'.*'(nodes|namespaces)', 'subresource': ''",
    r"system:node:n.*system:nodes.*'verb': '(list|watch)'.*'(endpointslices|networkpolicies)', 'subresource': ''",
)
_OTHER_REVIEWS = Consequence(r'^reviews\b')
"""A webhook is asked only if those before it have no opinion, and it is asked about the user."""
_AUTHORIZATION = r'^audit\.annotations\.authorization\.k8s\.io/(decision|reason):'
_ONLY_THERE_FORBIDDEN = (
    Consequence(r'^(response|audit\.responseStatus)\.code: 403', ': 200$'),
    Consequence(r'^(response\.body|audit\.responseStatus\.\w+):', '<absent>$'),
    Consequence(r'^response\.status\.(allowed|reason):'),
    Consequence(_AUTHORIZATION),
)
_ONLY_THERE_UNKNOWN = (
    ONLY_WE_ALLOW,
    Consequence(r'^(response|audit\.responseStatus)\.code: 401'),
    Consequence(r'^(response\.body\b|audit\.responseStatus\.(status|message|reason|details):)'),
    Consequence('^audit.stage: "ResponseStarted"'),
    Consequence(r'^audit\.user\.\w+: <absent>$'),
    Consequence(f'{_AUTHORIZATION} <absent>$'),
)
"""Upstream has not authenticated the request, so it has no user and no authorization."""
_ANOTHER_USER = (
    Consequence(here=r'^(response|audit\.responseStatus)\.code: 401'),
    Consequence(r'^(response\.body|audit\.responseStatus\.(status|message|reason)): <absent>$'),
    Consequence(here='^audit.stage: "ResponseStarted"'),
    Consequence(r'^(response\.status|audit\.user)\b'),
    Consequence(_AUTHORIZATION),
)
"""We have refused the token, or dropped one of its groups."""
LISTED = (
    Listed(
        'A node may read all Nodes',
        here='^allowed: true',
        given='|'.join(_AGENT_READS),
        consequences=(*_ONLY_THERE_FORBIDDEN, _OTHER_REVIEWS),
    ),
    Listed(
        'A node may add the annotation',
        here='^allowed: true',
        given=r"system:node:n.*system:nodes.*'verb': 'patch'.*'persistentvolumes', 'subresource': ''",
        consequences=(*_ONLY_THERE_FORBIDDEN, _OTHER_REVIEWS),
    ),
    Listed(
        'An invalid client certificate fails',
        here='^response.code: 0',
        given="issuer='foreign'|'withheld'|usage='(server|any|encipherment)'|days_left=(-1|3)",
        consequences=(
            ONLY_WE_REFUSE,
            Consequence(here=r'^(response\.(body|status)|audit\.\w+|reviews): (<absent>|""|\[\])$'),
        ),
    ),
    Listed(
        'A service account token is accepted',
        here='^allowed: true',
        given=r"key='accounts'.*'nbf': FromNow\(seconds=200\)",
        consequences=(
            *_ONLY_THERE_UNKNOWN,
            Consequence(r'^response\.status\b'),
            Consequence(r'^audit\.annotations\.authentication\.k8s\.io/legacy-token: <absent>$'),
            _OTHER_REVIEWS,
        ),
    ),
    Listed(
        'With `--anonymous-auth=false`',
        there='^response.code: 401',
        given=r'^(GET|HEAD) /(version|livez|healthz|readyz)\S* \(with flags\)',
        consequences=(*_ONLY_THERE_UNKNOWN, _OTHER_REVIEWS),
    ),
    Listed(
        'The `--oidc-*` flags refuse',
        there='^response.status.*"system:(admin|masters)"',
        given=r"key='provider'.*'system:(admin|masters)'.*\(with flags\)",
        consequences=(ONLY_WE_REFUSE, *_ANOTHER_USER, _OTHER_REVIEWS),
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
