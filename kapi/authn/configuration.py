"""The fields of an `AuthenticationConfiguration`. Source: apiserver pkg/apis/apiserver/v1/types.go."""

from dataclasses import dataclass
from typing import Annotated


@dataclass(frozen=True, slots=True)
class Issuer:
    url: str = ''
    discovery_url: Annotated[str, 'discoveryURL'] = ''
    certificate_authority: str = ''
    audiences: tuple[str, ...] = ()
    audience_match_policy: str = ''
    egress_selector_type: str = ''


@dataclass(frozen=True, slots=True)
class UserRule:
    expression: str = ''
    message: str = ''


@dataclass(frozen=True, slots=True)
class ClaimRule(UserRule):
    claim: str = ''
    required_value: str = ''


@dataclass(frozen=True, slots=True)
class ClaimOrExpression:
    claim: str = ''
    expression: str = ''


@dataclass(frozen=True, slots=True)
class PrefixedClaimOrExpression(ClaimOrExpression):
    prefix: str | None = None


@dataclass(frozen=True, slots=True)
class ExtraMapping:
    key: str = ''
    value_expression: str = ''


@dataclass(frozen=True, slots=True)
class ClaimMappings:
    username: PrefixedClaimOrExpression = PrefixedClaimOrExpression()
    groups: PrefixedClaimOrExpression = PrefixedClaimOrExpression()
    uid: ClaimOrExpression = ClaimOrExpression()
    extra: tuple[ExtraMapping, ...] = ()


@dataclass(frozen=True, slots=True)
class JwtRules:
    """An item of `jwt`: one issuer, and how its tokens become users."""

    issuer: Issuer = Issuer()
    claim_validation_rules: tuple[ClaimRule, ...] = ()
    claim_mappings: ClaimMappings = ClaimMappings()
    user_validation_rules: tuple[UserRule, ...] = ()


@dataclass(frozen=True, slots=True)
class AnonymousCondition:
    path: str = ''


@dataclass(frozen=True, slots=True)
class Anonymous:
    enabled: bool = False
    conditions: tuple[AnonymousCondition, ...] = ()

    def allows(self, path: str) -> bool:
        """Whether a request for this path needs no credentials."""
        return self.enabled and (not self.conditions or AnonymousCondition(path) in self.conditions)


@dataclass(frozen=True, slots=True)
class Configuration:
    api_version: str = ''
    kind: str = ''
    jwt: tuple[JwtRules, ...] = ()
    anonymous: Anonymous | None = None
