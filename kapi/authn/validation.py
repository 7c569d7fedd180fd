"""Reads an `AuthenticationConfiguration`, and refuses what upstream refuses.

Source, also of the texts: apiserver pkg/apis/apiserver/validation/validation.go, pkg/authentication/cel/compile.go.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any
from urllib.parse import urlsplit

from cryptography import x509

from kapi.authn.configuration import (
    ClaimMappings,
    ClaimOrExpression,
    ClaimRule,
    Configuration,
    Issuer,
    JwtRules,
    PrefixedClaimOrExpression,
)
from kapi.registry.broken import duplicate, errors_from_complaints, invalid, not_supported, required, too_many
from kapi.registry.strategy import Invalid
from kcore import gostruct
from kcore.cel import compiler, releases
from kcore.cel.lexer import CompileError
from kcore.cel.parser import Expr, parse
from kcore.cel.types import BOOL, DYN, STRING, Type, list_of, map_of, struct
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import names

KIND = 'AuthenticationConfiguration'
ISSUERS_MAX = 64
"""The most items of `jwt`; upstream's figure."""
_TEXTS = list_of(STRING)
CLAIMS = {'claims': map_of(STRING, DYN)}
USER = {'user': struct('kubernetes.UserInfo', username=STRING, uid=STRING, groups=_TEXTS, extra=map_of(STRING, _TEXTS))}
_BOTH = "claim and expression can't both be set"
_NEITHER = 'claim or expression is required'

Errors = Iterator[Invalid]


def read(document: Any, own_issuer: str, gates: Gates) -> Configuration:
    """The valid configuration in a file. `own_issuer` is that of service accounts. Raises ValueError."""
    configuration = gostruct.read(Configuration, document, strict=True)
    errors = [f'{error.field}: {error.message}' for error in _errors(configuration, own_issuer, gates)]
    if errors:
        raise ValueError('; '.join(errors))
    return configuration


def _errors(configuration: Configuration, own_issuer: str, gates: Gates) -> Errors:
    versions = ['v1alpha1', 'v1beta1', *(['v1'] if gates.is_enabled(ungated.AUTHENTICATION_CONFIG_V1) else ())]
    api_versions = [f'apiserver.config.k8s.io/{version}' for version in versions]
    if configuration.api_version not in api_versions:
        yield not_supported('apiVersion', configuration.api_version, api_versions)
    if configuration.kind != KIND:
        yield not_supported('kind', configuration.kind, [KIND])
    items = configuration.jwt
    if len(items) > ISSUERS_MAX:
        yield too_many('jwt', len(items), ISSUERS_MAX)
        return
    for index, rules in enumerate(items):
        yield from _issuer_errors(f'jwt[{index}].issuer', rules.issuer, own_issuer)
        yield from _rule_errors(f'jwt[{index}]', rules, gates)
    yield from _duplicates('jwt', '.issuer.url', (rules.issuer.url for rules in items))
    yield from _duplicates('jwt', '.issuer.discoveryURL', (rules.issuer.discovery_url for rules in items))
    anonymous = configuration.anonymous
    if anonymous and anonymous.conditions and not anonymous.enabled:
        why = 'enabled should be set to true when conditions are defined'
        yield invalid('anonymous.conditions', anonymous.conditions, why)


def _duplicates(at: str, field: str, values: Iterable[str]) -> Errors:
    seen = set()
    for index, value in enumerate(values):
        if value and value in seen:
            yield duplicate(f'{at}[{index}]{field}', value)
        seen.add(value)


def url_complaints(url: str, own_issuer: str = '') -> list[str]:
    """What is wrong with the URL of an issuer, or of its discovery document."""
    try:
        parts = urlsplit(url)
        _ = parts.port  # raises ValueError unless it is a number
    except ValueError as e:
        return [str(e)]
    checks = {
        f'URL must not overlap with disallowed issuers: [{own_issuer}]': url == own_issuer,
        'URL scheme must be https': not url.lower().startswith('https:'),
        'URL must not contain a username or password': '@' in parts.netloc,
        'URL must not contain a query': parts.query,
        'URL must not contain a fragment': parts.fragment,
        'URL must not contain a control character, or a space in its host': ' ' in parts.netloc or min(url) < ' ',
    }
    return [text for text, applies in checks.items() if applies]


def _issuer_errors(at: str, issuer: Issuer, own_issuer: str) -> Errors:
    if issuer.url:
        yield from errors_from_complaints(f'{at}.url', issuer.url, url_complaints(issuer.url, own_issuer))
    else:
        yield required(f'{at}.url')
    discovery = issuer.discovery_url
    if discovery:
        if discovery.rstrip('/') == issuer.url.rstrip('/'):
            yield invalid(f'{at}.discoveryURL', discovery, 'discoveryURL must be different from URL')
        yield from errors_from_complaints(f'{at}.discoveryURL', discovery, url_complaints(discovery))
    if not issuer.audiences:
        yield required(f'{at}.audiences')
    yield from (required(f'{at}.audiences[{index}]') for index, one in enumerate(issuer.audiences) if not one)
    yield from _duplicates(f'{at}.audiences', '', issuer.audiences)
    policy = issuer.audience_match_policy
    if policy != 'MatchAny' and (policy or len(issuer.audiences) > 1):
        yield invalid(f'{at}.audienceMatchPolicy', policy, 'must be MatchAny, or empty for a single audience')
    if issuer.certificate_authority:
        try:
            x509.load_pem_x509_certificates(issuer.certificate_authority.encode())
        except ValueError:
            yield invalid(f'{at}.certificateAuthority', '<omitted>', 'must be certificates in PEM form')
    if issuer.egress_selector_type:  # upstream refuses it too, unless it has an egress selector
        yield invalid(f'{at}.egressSelectorType', issuer.egress_selector_type, 'Kubeling has no egress selector')


def _rule_errors(at: str, rules: JwtRules, gates: Gates) -> Errors:
    errors = [
        *_claim_rule_errors(f'{at}.claimValidationRules', rules.claim_validation_rules, gates),
        *_mapping_errors(f'{at}.claimMappings', rules.claim_mappings, gates),
    ]
    yield from errors
    if not errors and _trusts_unverified_email(rules):
        yield invalid(
            f'{at}.claimMappings.username.expression',
            rules.claim_mappings.username.expression,
            'claims.email_verified must be used in claimMappings.username.expression or '
            'claimMappings.extra[*].valueExpression or claimValidationRules[*].expression '
            'when claims.email is used in claimMappings.username.expression',
        )
    sources = [rule.expression for rule in rules.user_validation_rules]
    for index, source in enumerate(sources):
        yield from _cel_errors(f'{at}.userValidationRules[{index}].expression', source, USER, gates, result=BOOL)
    yield from _duplicates(f'{at}.userValidationRules', '.expression', sources)


def _claim_rule_errors(at: str, rules: tuple[ClaimRule, ...], gates: Gates) -> Errors:
    for index, rule in enumerate(rules):
        here = f'{at}[{index}]'
        if rule.claim and rule.expression:
            yield invalid(here, rule.claim, _BOTH)
        elif rule.expression:
            if rule.required_value:
                why = 'may not be specified when expression is set'
                yield invalid(f'{here}.requiredValue', rule.required_value, why)
            yield from _cel_errors(f'{here}.expression', rule.expression, CLAIMS, gates, result=BOOL)
        elif not rule.claim:
            yield required(here, _NEITHER)
        elif rule.message:
            yield invalid(f'{here}.message', rule.message, 'may not be specified when claim is set')
    yield from _duplicates(at, '.claim', (rule.claim for rule in rules))
    yield from _duplicates(at, '.expression', (rule.expression for rule in rules))


def _mapping_errors(at: str, mappings: ClaimMappings, gates: Gates) -> Errors:
    if not mappings.username.claim and not mappings.username.expression:
        yield required(f'{at}.username', _NEITHER)
    yield from _source_errors(f'{at}.username', mappings.username, gates)
    yield from _source_errors(f'{at}.groups', mappings.groups, gates)
    yield from _source_errors(f'{at}.uid', mappings.uid, gates)
    for index, extra in enumerate(mappings.extra):
        field = f'{at}.extra[{index}].key'
        yield from errors_from_complaints(field, extra.key, names.domain_prefixed_path(extra.key))
        if extra.key != extra.key.lower():
            yield invalid(field, extra.key, 'must be lowercase')
        if f'.{extra.key.partition("/")[0]}'.endswith(('.k8s.io', '.kubernetes.io')):
            why = 'k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use'
            yield invalid(field, extra.key, why)
        yield from _cel_errors(f'{at}.extra[{index}].valueExpression', extra.value_expression, CLAIMS, gates)
    yield from _duplicates(f'{at}.extra', '.key', (extra.key for extra in mappings.extra))


def _source_errors(at: str, source: ClaimOrExpression, gates: Gates) -> Errors:
    if source.claim and source.expression:
        yield invalid(at, '', _BOTH)
        return
    if isinstance(source, PrefixedClaimOrExpression):
        if source.expression and source.prefix is not None:
            yield invalid(f'{at}.prefix', source.prefix, 'may not be specified when expression is set')
        if source.claim and source.prefix is None:
            why = 'prefix is required when claim is set. It can be set to an empty string to disable prefixing'
            yield required(f'{at}.prefix', why)
    if source.expression:
        yield from _cel_errors(f'{at}.expression', source.expression, CLAIMS, gates)


def _cel_errors(at: str, source: str, variables: Mapping[str, Type], gates: Gates, result: Type = DYN) -> Errors:
    if not source:
        yield required(at)
        return
    try:
        tree = compiler.check(source, variables, releases.libraries_of_release(gates))
    except CompileError as e:
        yield invalid(at, source, f'compilation failed: {e}')
        return
    never_runs = compiler.instantiation_error(tree)
    if any(node.kind == 'loop' and _has_type_any(node.parts[0]) for node in _nodes(source)):
        why = "expression of type 'any' cannot be range of a comprehension; write dyn(…) around the claim"
        yield invalid(at, source, f'compilation failed: {why}')
    elif result not in (DYN, tree.type):
        yield invalid(at, source, f'must evaluate to {result}')
    elif never_runs:
        yield invalid(at, source, f'program {never_runs}')


def _nodes(source: str) -> list[Expr]:
    return [node for level in parse(source).levels() for node in level] if source else []


def _is_claim(node: Expr) -> bool:
    return node.kind in {'select', 'has', 'index'} and (node.parts[0].kind, node.parts[0].word) == ('name', 'claims')


def _has_type_any(node: Expr) -> bool:
    """Whether this is the value of a claim. Upstream gives it the type `any`, which unlike `dyn` allows no loop."""
    if node.kind == 'method' and node.word in {'orValue', 'value'}:
        return _is_claim(node.parts[0])
    if node.kind == 'choice':
        return any(map(_has_type_any, node.parts[1:]))
    return _is_claim(node) and not node.optional


def _trusts_unverified_email(rules: JwtRules) -> bool:
    def selects(source: str, claim: str) -> bool:
        return any(_is_claim(node) and node.word == claim for node in _nodes(source))

    username = rules.claim_mappings.username.expression
    sources = [
        username,
        *(extra.value_expression for extra in rules.claim_mappings.extra),
        *(rule.expression for rule in rules.claim_validation_rules),
    ]
    return selects(username, 'email') and not any(selects(source, 'email_verified') for source in sources)
