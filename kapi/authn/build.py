"""The authenticators of one server, in order, as its settings configure them. Read `build` from top to bottom."""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import structlog

from kapi.authn import keys
from kapi.authn.bearer import Bearer, TokenAuthenticator
from kapi.authn.oidc import Oidc, OidcSettings
from kapi.authn.remote import BadRemote, Credentials, RemoteClient, from_kubeconfig
from kapi.authn.service_account import ServiceAccountTokens
from kapi.authn.static import BootstrapTokens, StaticTokens
from kapi.authn.tokens import Tokens
from kapi.authn.union import Authenticator, Authenticators
from kapi.authn.webhook import WebhookTokens
from kapi.authn.x509 import ClientCertificate, FrontProxy, Peers
from kapi.storage.cache import Cache
from kcore.env import Env
from kcore.features.gates import Gates
from kcore.network import pem
from kcore.network.trust import foreign_client
from kcore.tasks import BadSetting

if TYPE_CHECKING:
    from kapi.config import ApiConfig

log = structlog.get_logger('kapi.authn')


@dataclass(frozen=True, slots=True)
class Authentication:
    """The authenticator of requests (`union`), that of tokens (`bearer`), and the issuer of tokens."""

    union: Authenticators
    bearer: Bearer
    tokens: Tokens
    remotes: tuple[RemoteClient, ...]

    async def close(self) -> None:
        for remote in self.remotes:
            await remote.close()


def build(
    config: ApiConfig,
    env: Env,
    cache: Cache,
    note_use: Callable[[dict[str, Any]], Awaitable[None]],
    note_expiry: Callable[[float], None],
) -> Authentication:
    """Build the authenticators.

    `note_use` is called with each Secret whose token is used, and `note_expiry` with the seconds until a client
    certificate expires.

    Raises BadKey, BadTokenFile, BadRemote and OSError, each naming the file.
    """
    tokens = _tokens(config, env)
    remotes: list[RemoteClient] = []
    known: list[TokenAuthenticator] = []
    if config.token_auth_file is not None:
        known.append(StaticTokens(config.token_auth_file, env))
    known += [ServiceAccountTokens(tokens, cache, env, note_use), BootstrapTokens(cache, env)]
    if config.oidc_issuer_url:
        try:
            tls = foreign_client(cafile=_text(config.oidc_ca_file))
        except (OSError, ssl.SSLError) as e:
            raise BadRemote(f'--oidc-ca-file {config.oidc_ca_file}: no authority in PEM form ({e})') from None
        remote = RemoteClient(config.oidc_issuer_url, lambda: Credentials(tls), env)
        remotes.append(remote)
        known.append(Oidc(_oidc(config), remote, env))
    if config.authentication_token_webhook_config_file is not None:
        remotes.append(from_kubeconfig(config.authentication_token_webhook_config_file, env))
        known.append(WebhookTokens(remotes[-1], env))
    bearer = Bearer(known, tokens.audiences)
    peers = Peers(env, config.requestheader_client_ca_file, note_expiry)
    asked: list[Authenticator] = []
    if config.requestheader_client_ca_file is not None:
        asked.append(FrontProxy(peers, config.requestheader_allowed_names))
    asked += [ClientCertificate(peers, cache), bearer]
    return Authentication(Authenticators(asked, anonymous=config.anonymous_auth), bearer, tokens, tuple(remotes))


def check_front_proxy(config: ApiConfig, env: Env, gates: Gates) -> None:
    """Raise BadSetting if every user's certificate would be that of a front proxy, which can speak for anyone."""
    files = [file for file in (config.client_ca, config.requestheader_client_ca_file) if file is not None]
    if len(files) < 2 or config.requestheader_allowed_names:
        return
    users, proxies = ({b.data for b in pem.blocks(env.disk.read(file).decode(errors='replace'))} for file in files)
    if users & proxies and gates.is_open('a shared authority needs the names of front proxies'):
        raise BadSetting('--requestheader-client-ca-file overlaps --client-ca, so set --requestheader-allowed-names')


def _oidc(config: ApiConfig) -> OidcSettings:
    prefix = config.oidc_username_prefix
    if not prefix and config.oidc_username_claim != 'email':
        prefix = f'{config.oidc_issuer_url}#'  # so that it cannot collide with another user
    claims = (c.partition('=') for c in config.oidc_required_claim)
    return OidcSettings(
        config.oidc_issuer_url,
        config.oidc_client_id,
        config.oidc_username_claim,
        '' if prefix == '-' else prefix,
        config.oidc_groups_claim,
        config.oidc_groups_prefix,
        tuple((name, value) for name, _, value in claims),
        config.oidc_signing_algs,
    )


def _tokens(config: ApiConfig, env: Env) -> Tokens:
    file = config.service_account_signing_key_file
    if file is None:
        log.warning('no key for service account tokens was given; tokens end with this process')
        source: keys.KeySource = keys.FixedKeys(keys.key_set(keys.new_key()))
    else:
        source = keys.KeyFiles(file, config.service_account_key_file, env)
    issuer = config.service_account_issuer
    return Tokens(source, issuer, config.api_audiences or (issuer,), env)


def _text(path: object) -> str | None:
    return str(path) if path is not None else None
