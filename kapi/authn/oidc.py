"""ID tokens of OpenID Connect providers, which the `--oidc` flags or an `AuthenticationConfiguration` name.

Source: apiserver plugin/pkg/authenticator/token/oidc/oidc.go, pkg/kubeapiserver/options/authentication.go.
"""

import ssl
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any

from kapi.authn import mapping
from kapi.authn.configuration import ClaimMappings, ClaimRule, Issuer, JwtRules, PrefixedClaimOrExpression
from kapi.authn.identity import BadToken
from kapi.authn.jws import Jws
from kapi.authn.provider import ClaimSource, Provider
from kapi.authn.remote import Credentials, RemoteClient, RemoteError
from kapi.authn.user import User, authenticated
from kapi.authn.validation import url_complaints
from kapi.config import OIDC_ALGORITHMS, ApiConfig
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.features.gates import DEFAULT, Gates
from kcore.network.proxy_choice import ProxyChoice
from kcore.network.trust import foreign_client

CLAIM_ISSUERS_MAX = 16
"""The most issuers of distributed claims whose keys are cached."""
_DISTRIBUTED = 'oidc: could not expand distributed claims'


class IdTokens:
    """Authenticates the tokens of one issuer."""

    def __init__(
        self,
        rules: JwtRules,
        env: Env,
        proxies: ProxyChoice,
        algorithms: Sequence[str] = OIDC_ALGORITHMS,
        gates: Gates = DEFAULT,
    ) -> None:
        """Raises ssl.SSLError for an unusable CA certificate."""
        self.rules = rules
        self._algorithms = algorithms
        self._gates = gates
        issuer = rules.issuer
        setting = "--oidc-ca-file or the issuer's certificateAuthority"
        credentials = Credentials(foreign_client(issuer.certificate_authority, setting=setting))
        self.remote = RemoteClient(issuer.url, lambda: credentials, env, proxies)
        self.provider = Provider(issuer.url, self.remote, env.clock, issuer.discovery_url)
        self._other_provider = lru_cache(CLAIM_ISSUERS_MAX)(lambda url: Provider(url, self.remote, env.clock))

    async def user_of(self, token: Jws) -> User:
        """The user of a token that names this issuer. Raises BadToken."""
        standard = await self.provider.verify(token, self.rules.issuer.audiences, self._algorithms)
        claims = token.claims
        groups = self.rules.claim_mappings.groups.claim
        if groups and groups not in claims and '_claim_names' in claims:
            if '_claim_sources' not in claims:
                raise BadToken(f'{_DISTRIBUTED}: oidc: no claim sources')
            label = standard.claim_names.get(groups)
            if label and standard.claim_sources[label].endpoint:
                claims = claims | {groups: await self._distributed(groups, standard.claim_sources[label])}
        return mapping.user_of(self.rules, claims, self._gates)

    async def _distributed(self, name: str, source: ClaimSource) -> Any:
        """The value of a claim for which a verified token gives a URL. That serves a further token."""
        try:
            response = await self.remote.get(source.endpoint, source.access_token)
        except RemoteError as e:
            raise BadToken(f'{_DISTRIBUTED}: {e}') from e
        token = Jws.parse(response.body.decode(errors='replace').strip())
        if token is None or name not in token.claims:
            raise BadToken(f'{_DISTRIBUTED}: {source.endpoint} returned no token with the claim {name}')
        url = _issuer_url(token)
        provider = self.provider if url == self.rules.issuer.url else self._other_provider(url)
        await provider.verify(token, self.rules.issuer.audiences, self._algorithms)
        return token.claims[name]


class _WithoutSystemNames(IdTokens):
    """The issuer of the flags. They have no `userValidationRules`, so it is always kept from the `system:` names."""

    async def user_of(self, token: Jws) -> User:
        user = await super().user_of(token)
        if user.name.startswith('system:'):
            raise BadToken('oidc: the user name belongs to the system')
        if self.rules.claim_mappings.groups.prefix:
            return user
        return replace(user, groups=tuple(group for group in user.groups if not group.startswith('system:')))


class Issuers:
    """All trusted issuers. A token goes to the one whose URL it names exactly."""

    def __init__(self, issuers: Iterable[IdTokens]) -> None:
        self._by_url = {issuer.rules.issuer.url: issuer for issuer in issuers}
        self._retired: list[IdTokens] = []
        """The issuers before the last reload. Requests may still use their connections."""

    async def user_of(self, token: str) -> User | None:
        parsed = Jws.parse(token)
        issuer = self._by_url.get(_issuer_url(parsed)) if parsed else None
        return authenticated(await issuer.user_of(parsed)) if parsed and issuer else None

    async def replace(self, issuers: list[IdTokens]) -> None:
        """Trust these issuers from now on. Raises BadSetting, and keeps the old ones, unless all can be discovered."""
        unused = issuers
        try:
            for issuer in issuers:
                await issuer.provider.discover()
            unused, self._retired = self._retired, list(self._by_url.values())
            self._by_url = {issuer.rules.issuer.url: issuer for issuer in issuers}
        except RemoteError as e:
            raise BadSetting(f'an issuer was not discovered: {e}') from None
        finally:
            await _close(unused)

    async def close(self) -> None:
        await _close([*self._retired, *self._by_url.values()])


async def _close(issuers: Iterable[IdTokens]) -> None:
    for issuer in issuers:
        await issuer.remote.close()


def _issuer_url(token: Jws) -> str:
    """The URL of a token's issuer. Google's tokens may lack its scheme."""
    return f'https://{token.issuer}' if token.issuer == 'accounts.google.com' else token.issuer


def from_flags(config: ApiConfig, env: Env, proxies: ProxyChoice) -> IdTokens:
    """The issuer of the `--oidc` flags. Raises BadSetting."""
    url = config.oidc_issuer_url
    for complaint in url_complaints(url, config.service_account_issuer):
        raise BadSetting(f'--oidc-issuer-url: {complaint}')
    if not config.oidc_username_claim:
        raise BadSetting('--oidc-username-claim must not be empty')
    prefix = config.oidc_username_prefix
    if not prefix and config.oidc_username_claim != 'email':
        prefix = f'{url}#'  # so that it cannot collide with another user
    mappings = ClaimMappings(
        PrefixedClaimOrExpression(config.oidc_username_claim, prefix='' if prefix == '-' else prefix),
        PrefixedClaimOrExpression(config.oidc_groups_claim, prefix=config.oidc_groups_prefix),
    )
    pairs = (pair.partition('=') for pair in config.oidc_required_claim)
    required = tuple(ClaimRule(claim=claim.strip(), required_value=value.strip()) for claim, _, value in pairs)
    file = config.oidc_ca_file
    try:
        # The newline makes an empty file an error. An empty text would stand for the system's CA certificates.
        authority = env.disk.read(file).decode(errors='replace') + '\n' if file else ''
        issuer = Issuer(url, certificate_authority=authority, audiences=(config.oidc_client_id,))
        return _WithoutSystemNames(JwtRules(issuer, required, mappings), env, proxies, config.oidc_signing_algs)
    except (OSError, ssl.SSLError) as e:
        raise BadSetting(f'--oidc-ca-file {file}: no CA certificate in PEM form ({e})') from None
