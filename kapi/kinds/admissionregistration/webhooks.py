"""What both kinds of webhook configuration share. Source: pkg/apis/admissionregistration/."""

from __future__ import annotations

from urllib.parse import urlsplit

from kapi.kinds.admissionregistration.matching import check_match, check_match_conditions, default_match
from kapi.kinds.base import BuiltinStrategy, put_defaults
from kapi.kinds.field import Field, repeated, unique
from kapi.kinds.printing import AGE, count_of
from kapi.registry.kind import Col
from kcore.meta import names
from kcore.meta.objects import Obj

GROUP = 'admissionregistration.k8s.io'
TIMEOUT_S = 10
MAX_TIMEOUT_S = 30
COLUMNS = (Col('Webhooks', count_of('webhooks'), 'integer', description='Number of webhooks.'), AGE)


class WebhooksStrategy(BuiltinStrategy):
    unconditional_update = False

    def __init__(self, *, mutating: bool = False) -> None:
        self._mutating = mutating

    def default(self, obj: Obj) -> None:
        for hook in obj.get('webhooks') or ():
            put_defaults(hook, failurePolicy='Fail', timeoutSeconds=TIMEOUT_S)
            default_match(hook)
            if self._mutating:
                put_defaults(hook, reinvocationPolicy='Never')
            if 'service' in hook.get('clientConfig', ()):
                put_defaults(hook['clientConfig']['service'], port=443)

    def check(self, obj: Field) -> None:
        unique(obj['webhooks'], 'name')
        for hook in obj['webhooks']:
            hook['name'].name()
            if hook['name'] and hook['name'].text.count('.') < 2:
                hook['name'].invalid('should be a domain with at least three segments separated by dots')
            if hook['sideEffects'].require('must specify one of None, NoneOnDryRun'):
                hook['sideEffects'].one_of('None', 'NoneOnDryRun')
            hook['failurePolicy'].one_of('Fail', 'Ignore')
            hook['reinvocationPolicy'].one_of('IfNeeded', 'Never')
            hook['timeoutSeconds'].between(
                1, MAX_TIMEOUT_S, f'the timeout value must be between 1 and {MAX_TIMEOUT_S} seconds'
            )
            check_match(hook)
            check_match_conditions(hook['matchConditions'])
            _review_versions(hook['admissionReviewVersions'])
            _client(hook['clientConfig'])


def _review_versions(versions: Field) -> None:
    if versions.require('must specify one of v1, v1beta1') and not {'v1', 'v1beta1'} & set(versions.value):
        versions.invalid('must include at least one of v1, v1beta1')
    for version in versions:
        version.matches(names.dns_1035_label)
    for version in repeated(versions):
        version.invalid('duplicate version')


def _client(config: Field) -> None:
    """Source: apiserver pkg/util/webhook/validation.go."""
    if ('url' in config) == ('service' in config):
        config.required('exactly one of url or service is required')
    elif 'url' in config:
        config['url'].matches(_url)
    else:
        check_service_reference(config['service'])
        config['service']['path'].optional(_service_path)


def check_service_reference(service: Field) -> None:
    service['namespace'].require()
    service['name'].require()
    service['port'].port()


def _url(text: str) -> names.Complaints:
    try:
        url = urlsplit(text)
    except ValueError as error:
        return (f'url must be a valid URL: {error}',)
    problems = {
        "'https' is the only allowed URL scheme; desired format: https://host[/path]": url.scheme != 'https',
        'host must be specified; desired format: https://host[/path]': not url.netloc,
        'user information is not permitted in the URL': '@' in url.netloc,
        'fragments are not permitted in the URL': url.fragment,
        'query parameters are not permitted in the URL': url.query,
    }
    return tuple(complaint for complaint, found in problems.items() if found)


def _service_path(path: str) -> names.Complaints:
    if not path.startswith('/'):
        return ("must start with a '/'",)
    for i, segment in enumerate(path.removesuffix('/').split('/')[1:]):
        if found := names.dns_subdomain(segment):
            return (f'segment[{i}]: {found[0]}' if segment else f'segment[{i}] may not be empty',)
    return ()
