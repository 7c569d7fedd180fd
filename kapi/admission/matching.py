"""Decides which writes match a webhook or a policy: rules, namespace and object selectors.

Pure but for namespace labels.

Source: apiserver pkg/admission/plugin/webhook/{predicates,rules}.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from kapi.admission.chain import Attributes, namespace_of_write
from kapi.faults.resource import FAULTRULES
from kapi.registry.kind import Kind
from kapi.storage.cache import Cache
from kapi.storage.delayed import DelayedCopy
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, labels_of
from kcore.meta.selectors import SelectorError, from_label_selector

Equivalents = Callable[[Kind], Sequence[Kind]]
"""A function that gives all kinds that serve the same objects as the given kind."""
CONFIGURATION_GROUP = 'admissionregistration.k8s.io'
UNADMITTED_RESOURCES = {
    'authentication.k8s.io': ('selfsubjectreviews', 'tokenreviews'),
    'authorization.k8s.io': (
        'localsubjectaccessreviews',
        'selfsubjectaccessreviews',
        'selfsubjectrulesreviews',
        'subjectaccessreviews',
    ),
}
"""The resources that pass no admission, by group."""
STATIC_SUFFIX = '.static.k8s.io'
Static = Mapping[str, Mapping[str, Obj]]
"""The webhook configurations, policies and bindings from files, by kind and name."""


def exempt(a: Attributes, *, static: bool = False, policies: bool = False) -> bool:
    """Whether the webhooks or the `policies` of the API, or the `static` ones from files, never see this write.

    Those of the API do not see their own kinds, so that a bad one can always be removed. Policies do see the
    configurations of webhooks.
    """
    if a.operation == 'DELETE' and a.is_for(FAULTRULES.group, FAULTRULES.plural):
        return True  # the rule may have broken the webhook
    r = a.kind.resource
    return not static and r.group == CONFIGURATION_GROUP and not (policies and r.kind.endswith('WebhookConfiguration'))


def _rule_matches(rule: Obj, a: Attributes, r: Resource) -> bool:
    if not _has(rule.get('operations'), a.operation):
        return False
    if not _has(rule.get('apiGroups'), r.group) or not _has(rule.get('apiVersions'), r.version):
        return False
    scope = rule.get('scope') or '*'
    if scope != '*' and (scope == 'Namespaced') != r.namespaced:
        return False
    if rule.get('resourceNames') and a.review_name not in rule['resourceNames']:
        return False
    return any(_resource(pattern, r.plural, a.subresource) for pattern in rule.get('resources') or ())


def _has(values: Sequence[str] | None, wanted: str) -> bool:
    return values is not None and (wanted in values or '*' in values)


def _resource(pattern: str, plural: str, subresource: str) -> bool:
    resource, _, sub = pattern.partition('/')
    return resource in {'*', plural} and sub in {'*', subresource}


class WriteMatcher:
    """Matches writes against rules and selectors, using the cached namespaces and the served versions."""

    def __init__(self, cache: Cache, equivalents: Equivalents, static: Static, policies: Cache | DelayedCopy) -> None:
        self.static = static
        self.policies = policies
        """The source of the policies and bindings that are in force, besides the static ones."""
        self._cache = cache
        self._equivalents = equivalents

    def chosen(self, rules: Iterable[Obj] | None, a: Attributes, policy: str | None) -> Kind | None:
        """The version in which `rules` match the write, or None.

        The request's own version is preferred to the first equivalent one that a rule names.
        """
        rules = rules or ()
        if any(_rule_matches(rule, a, a.request_kind.resource) for rule in rules):
            return a.request_kind
        if policy == 'Exact':
            return None
        others = self._equivalents(a.request_kind)
        return next((kind for rule in rules for kind in others if _rule_matches(rule, a, kind.resource)), None)

    async def await_namespace(self, a: Attributes) -> None:
        """Wait until the cache has the write's namespace, if that exists. The other methods read only the cache."""
        await namespace_of_write(self._cache, a)

    def namespace(self, name: str) -> Obj | None:
        entry = self._cache.peek(f'/registry/namespaces/{name}')
        return entry.obj if entry is not None else None

    def selected(self, a: Attributes, match: Mapping[str, Any]) -> bool:
        """Whether the write matches the namespace and object selectors of a webhook or policy. Raises SelectorError."""
        return self._namespace(a, match.get('namespaceSelector')) and _object(a, match.get('objectSelector'))

    def _namespace(self, a: Attributes, selector: Obj | None) -> bool:
        if not selector:
            return True
        if a.is_for('', 'namespaces', a.subresource):
            labels = labels_of((a.old if a.subresource else a.obj or a.old) or {})
        elif not a.namespace:
            return True
        else:
            labels = labels_of(self.namespace(a.namespace) or {})
        return from_label_selector(selector).matches(labels)

    def constrained(self, a: Attributes, match: Mapping[str, Any] | None) -> Kind | None:
        """The version in which the write matches a policy's `matchConstraints` or a binding's `matchResources`.

        Returns None if it does not match. An absent constraint matches everything.
        """
        if match is None:
            return a.request_kind
        policy = match.get('matchPolicy')
        try:
            if not self.selected(a, match):
                return None
        except SelectorError:
            return None
        if self.chosen(match.get('excludeResourceRules'), a, policy):
            return None
        rules = match.get('resourceRules')
        return self.chosen(rules, a, policy) if rules else a.request_kind


def _object(a: Attributes, selector: Obj | None) -> bool:
    if not selector:
        return True
    if a.operation == 'CONNECT':  # its options have no metadata, so not even `NotIn` matches
        return False
    wanted = from_label_selector(selector)
    return any(wanted.matches((o.get('metadata') or {}).get('labels') or {}) for o in (a.obj, a.old) if o is not None)


def cel_request(a: Attributes) -> Obj:
    """The `request` variable of expressions, and the body of an AdmissionRequest but for the objects.

    Empty texts are absent, as from Go.
    """
    r = a.kind.resource
    asked = a.request_kind.resource
    request = {
        'kind': _kind(a.object_type),
        'resource': _resource_of(r),
        'subResource': a.subresource,
        'requestKind': _kind(a.subresource_type or asked),
        'requestResource': _resource_of(asked),
        'requestSubResource': a.subresource,
        'name': a.review_name,
        'namespace': a.review_namespace,
        'operation': a.operation,
        'userInfo': a.user.info(),
        'dryRun': a.dry_run,
        'options': a.options or None,
    }
    return {key: value for key, value in request.items() if value != ''}


def condition_names(a: Attributes) -> Obj:
    """The variables of match conditions. Unlike other expressions, they get the resource in the client's version."""
    return {
        'object': a.obj,
        'oldObject': a.old,
        'request': cel_request(a) | {'resource': _resource_of(a.request_kind.resource)},
    }


def _kind(r: Resource) -> Obj:
    return {'group': r.group, 'version': r.version, 'kind': r.kind}


def _resource_of(r: Resource) -> Obj:
    return {'group': r.group, 'version': r.version, 'resource': r.plural}
