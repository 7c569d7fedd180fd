"""The authenticators of one server, in order, as its settings configure them."""

from collections.abc import Awaitable, Callable
from typing import Any, NoReturn

import structlog

from kapi.authn import keys, oidc, validation
from kapi.authn.bearer import TokenCache, TokenUnion
from kapi.authn.configuration import Anonymous, AnonymousCondition, Configuration
from kapi.authn.identity import ForApiAudiences, TokenAuthenticator
from kapi.authn.remote import from_kubeconfig
from kapi.authn.service_account import ServiceAccountTokens
from kapi.authn.static import BootstrapTokens, StaticTokens
from kapi.authn.tokens import TokenIssuer
from kapi.authn.union import Authenticators
from kapi.authn.webhook import WebhookTokens
from kapi.authn.x509 import Certificates
from kapi.config import ApiConfig
from kapi.configfile import ConfigFile
from kapi.storage.cache import Cache
from kcore.bad_setting import BadSetting
from kcore.contracts.pace import KUBERNETES_PACE, REVOKED_TOKEN
from kcore.env import Env
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.objects import Obj
from kcore.network import pem
from kcore.network.proxy_choice import ProxyChoice

log = structlog.get_logger('kapi.authn')
PROBE_PATHS = ('/healthz', '/livez', '/readyz', '/version', '/version/')
"""The paths that `--no-anonymous-auth` leaves open, because probes have no credentials."""


class Authentication:
    """The authenticator of requests (`union`), and the issuer of service account tokens (`tokens`)."""

    def __init__(
        self,
        config: ApiConfig,
        env: Env,
        cache: Cache,
        gates: Gates,
        *,
        proxies: ProxyChoice,
        note_use: Callable[[Obj], Awaitable[None]],
        note_expiry: Callable[[float], None],
    ) -> None:
        """Build the authenticators. Raises BadSetting and OSError, each naming the file.

        `note_use` is called with each Secret whose token is used, and `note_expiry` with the seconds until a client
        certificate expires.
        """
        self._config = config
        self._env = env
        self._gates = gates
        self._proxies = proxies
        self.tokens = _tokens(config, env)
        self._file: ConfigFile[Configuration] | None = None
        issuers = [oidc.from_flags(config, env, proxies)] if config.oidc_issuer_url else []
        if config.authentication_config:
            self._file = ConfigFile('authentication-config', config.authentication_config, env, self._parse)
            issuers = self._issuers_of(self._file.value)
        self._issuers = oidc.Issuers(issuers)
        kubeconfig = config.authentication_token_webhook_config_file
        self._webhook = from_kubeconfig(kubeconfig, env, proxies, locate=config.mounted) if kubeconfig else None
        self._static = StaticTokens(config.token_auth_file, env) if config.token_auth_file else None
        self.union = Authenticators(
            Certificates(config, env, cache, note_expiry),
            self._bearer(cache, note_use),
            self.tokens.audiences,
            self._anonymous(),
        )

    @property
    def configuration(self) -> Configuration:
        """What `--authentication-config` has put in force."""
        return self._file.value if self._file else Configuration()

    def _bearer(self, cache: Cache, note_use: Callable[[Obj], Awaitable[None]]) -> TokenAuthenticator:
        config = self._config
        env = self._env
        audiences = self.tokens.audiences
        chain: list[TokenAuthenticator] = []
        if self._static:
            chain.append(ForApiAudiences(self._static, audiences))
        chain.append(ServiceAccountTokens(self.tokens, cache, env, note_use))
        if config.enable_bootstrap_token_auth:
            chain.append(ForApiAudiences(BootstrapTokens(cache, env), audiences))
        chain.append(ForApiAudiences(self._issuers, audiences))
        if self._webhook:
            webhook = WebhookTokens(self._webhook, config.authentication_token_webhook_version, audiences, self._gates)
            ttl_s = config.authentication_token_webhook_cache_ttl_s
            chain.append(TokenCache(webhook, env.clock, accepted_s=ttl_s, unknown_s=ttl_s))
        if config.pace == KUBERNETES_PACE:
            return TokenCache(TokenUnion(chain), env.clock, accepted_s=REVOKED_TOKEN.seconds, unknown_s=0)
        return TokenUnion(chain)

    def _anonymous(self) -> Anonymous:
        if self._file and self._file.value.anonymous:
            return self._file.value.anonymous
        # As upstream, AlwaysAllow disables anonymous requests, which could otherwise do everything.
        if self._config.anonymous_auth and 'AlwaysAllow' not in self._config.authorization_mode:
            return Anonymous(enabled=True)
        return Anonymous(enabled=True, conditions=tuple(map(AnonymousCondition, PROBE_PATHS)))

    def _parse(self, document: Any) -> Configuration:
        configuration = validation.read(document, self.tokens.issuer, self._gates)
        if configuration.anonymous and 'anonymous_auth' in self._config.model_fields_set:
            raise ValueError('anonymous: Forbidden: --anonymous-auth is set too')
        if self._file and configuration.anonymous != self._file.value.anonymous:
            raise ValueError('anonymous: Forbidden: a change needs a restart')
        return configuration

    def _issuers_of(self, configuration: Configuration) -> list[oidc.IdTokens]:
        return [oidc.IdTokens(rules, self._env, self._proxies, gates=self._gates) for rules in configuration.jwt]

    async def follow_configuration(self) -> NoReturn:
        """Reload `--authentication-config` whenever it changes."""
        assert self._file is not None
        await self._file.follow(lambda configuration: self._issuers.replace(self._issuers_of(configuration)))

    async def close(self) -> None:
        await self._issuers.close()
        if self._webhook:
            await self._webhook.close()


def check_front_proxy(config: ApiConfig, env: Env, gates: Gates) -> None:
    """Raise BadSetting if every user's certificate would be that of a front proxy, which can speak for anyone."""
    files = [file for file in (config.client_ca, config.requestheader_client_ca_file) if file is not None]
    if len(files) < 2 or config.requestheader_allowed_names:
        return
    # A byte order mark does not hide a certificate from the handshake, so it must not hide one here.
    users, proxies = ({b.data for b in pem.blocks(env.disk.read(file).decode('ascii', 'ignore'))} for file in files)
    if users & proxies and gates.is_enabled(ungated.SHARED_CA_NEEDS_PROXY_NAMES):
        raise BadSetting('--requestheader-client-ca-file overlaps --client-ca, so set --requestheader-allowed-names')


def _tokens(config: ApiConfig, env: Env) -> TokenIssuer:
    file = config.service_account_signing_key_file
    if file is None:
        log.warning('no key for service account tokens was given; tokens end with this process')
        source: keys.KeySource = keys.FixedKeys(keys.key_set(keys.new_key()))
    else:
        source = keys.KeyFiles(file, config.service_account_key_file, env)
    issuer = config.service_account_issuer
    return TokenIssuer(source, issuer, config.api_audiences or (issuer,), env)
