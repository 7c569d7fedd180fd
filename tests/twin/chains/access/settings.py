"""Draws the configuration of a server. Even seeds use flags, and odd seeds the structured configuration files."""

from kcore.meta.objects import Obj
from tests.twin.chains.access.case import ABSENT, PROVIDER
from tests.twin.chains.access.material import Material
from tests.twin.chains.dice import Dice
from tests.twin.chains.servers import Server

ISSUERS = ('first', 'second')
ACCESS_HOOKS = ('early', 'late')
TOKEN_HOOK = 'tokens'
TOKEN_FILE = (
    b'static-a,ada,1,"dev,ops"\nstatic-b,bob,2\nstatic-c,system:anonymous,3\nstatic-d,cy,4,system:authenticated\n'
)
CONDITIONS = (
    'has(request.resourceAttributes)',
    'request.user != "bob"',
    '!("ops" in request.groups)',
    'request.user != "cy" || request.resourceAttributes.namespace == "work"',  # an error for a path
    'request.?resourceAttributes.verb.orValue("") != "delete"',
    'request.?resourceAttributes.labelSelector.requirements.orValue([]).all(r, r.operator == "In")',
    'request.uid == "" && !("scope" in request.extra)',
)
_VERSION = 'apiserver.config.k8s.io/v1beta1'


def draw(dice: Dice, server: Server, material: Material, *, structured: bool) -> list[str]:
    flags = [
        *material.flags(),
        '--requestheader-username-headers=X-Remote-User' + dice.one('', ',X-User'),
        '--requestheader-group-headers=X-Remote-Group',
        '--requestheader-extra-headers-prefix=X-Remote-Extra-',
        *dice.some(['--requestheader-allowed-names=proxy', '--requestheader-uid-headers=X-Remote-Uid'], least=1),
        '--enable-bootstrap-token-auth=true',
        f'--token-auth-file={server.file("tokens.csv", TOKEN_FILE)}',
        f'--authentication-token-webhook-config-file={server.webhook_kubeconfig(TOKEN_HOOK)}',
        f'--authentication-token-webhook-version={dice.one("v1", "v1beta1")}',
        '--authentication-token-webhook-cache-ttl=0s',  # With caches, the reviews would depend on the time.
    ]
    if not structured:
        return flags + _oidc_flags(dice, server) + _authorization_flags(dice, server)
    authentication = server.file('authentication.json', material.filled(_authentication(dice, server)))
    authorization = server.file('authorization.json', _authorization(dice, server))
    return [*flags, f'--authentication-config={authentication}', f'--authorization-config={authorization}']


def _oidc_flags(dice: Dice, server: Server) -> list[str]:
    optional = [
        '--oidc-username-claim=email',
        f'--oidc-username-prefix={dice.one("-", "oidc:")}',
        '--oidc-groups-prefix=team:',
        '--oidc-required-claim=tenant=a',
        '--anonymous-auth=false',
    ]
    return [
        f'--oidc-issuer-url={server.provider.url}/first',
        f'--oidc-ca-file={server.side.authority.file}',
        '--oidc-client-id=cluster',
        '--oidc-signing-algs=ES256',
        '--oidc-groups-claim=groups',
        *dice.some(optional, most=4),
    ]


def _authorization_flags(dice: Dice, server: Server) -> list[str]:
    modes = ['Node', 'RBAC', 'Webhook', *dice.some(['AlwaysDeny'], most=1)]
    dice.shuffle(modes)
    return [
        f'--authorization-mode={",".join(modes)}',
        f'--authorization-webhook-config-file={server.webhook_kubeconfig("early")}',
        f'--authorization-webhook-version={dice.one("v1", "v1beta1")}',
        '--authorization-webhook-cache-authorized-ttl=0s',
        '--authorization-webhook-cache-unauthorized-ttl=0s',
    ]


def _authentication(dice: Dice, server: Server) -> Obj:
    paths = [{'path': path} for path in dice.some(['/livez', '/version', '/readyz/ping', '/apis'], 1, 3)]
    return {
        'apiVersion': _VERSION,
        'kind': 'AuthenticationConfiguration',
        'anonymous': dice.one(ABSENT, {'enabled': False}, {'enabled': True}, {'enabled': True, 'conditions': paths}),
        'jwt': [_issuer(dice, name, server.side.authority.certificate_pem.decode()) for name in ISSUERS],
    }


def _issuer(dice: Dice, name: str, ca: str) -> Obj:
    audiences = dice.one(
        {'audiences': ['cluster']}, {'audiences': ['cluster', 'cli'], 'audienceMatchPolicy': 'MatchAny'}
    )
    claim_rules = [
        {'claim': 'tenant', 'requiredValue': 'a'},
        {'expression': 'claims.tenant != "b"', 'message': 'wrong tenant'},
        {'expression': 'claims.exp - claims.iat <= 7200.0'},
    ]
    user_rules = ['!user.username.startsWith("system:")', 'user.groups.all(g, !g.startsWith("system:"))']
    extras = [('example.com/tenant', 'claims.?tenant.orValue("")'), ('example.com/groups', 'claims.groups')]
    return {
        'issuer': {'url': f'{PROVIDER}/{name}', 'certificateAuthority': ca, **audiences},
        'claimValidationRules': dice.some(claim_rules),
        'claimMappings': {
            'username': dice.one(
                {'claim': 'sub', 'prefix': ''},
                {'claim': 'email', 'prefix': 'mail:'},
                {'expression': 'claims.sub'},
                {'expression': 'claims.tenant + ":" + claims.sub'},
            ),
            'groups': dice.one(
                ABSENT, {'claim': 'groups', 'prefix': dice.one('', 'g:')}, {'expression': 'claims.groups'}
            ),
            'uid': dice.one(ABSENT, {'claim': 'tenant'}, {'expression': 'claims.sub'}),
            'extra': [{'key': key, 'valueExpression': text} for key, text in dice.some(extras)],
        },
        'userValidationRules': [{'expression': text} for text in dice.some(user_rules)],
    }


def _authorization(dice: Dice, server: Server) -> Obj:
    authorizers: list[Obj] = [{'type': 'Node', 'name': 'node'}, {'type': 'RBAC', 'name': 'rbac'}]
    for name in ACCESS_HOOKS:
        webhook = {
            'timeout': '30s',
            'authorizedTTL': '1ns',
            'unauthorizedTTL': '1ns',
            'subjectAccessReviewVersion': dice.one('v1', 'v1beta1'),
            'matchConditionSubjectAccessReviewVersion': 'v1',
            'matchConditions': [{'expression': text} for text in dice.some(CONDITIONS, most=3)],
            'failurePolicy': dice.one('Deny', 'NoOpinion'),
            'connectionInfo': {'type': 'KubeConfigFile', 'kubeConfigFile': str(server.webhook_kubeconfig(name))},
        }
        authorizers.append({'type': 'Webhook', 'name': name, 'webhook': webhook})
    dice.shuffle(authorizers)
    return {'apiVersion': _VERSION, 'kind': 'AuthorizationConfiguration', 'authorizers': authorizers}
