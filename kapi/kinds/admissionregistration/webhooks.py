"""What both kinds of webhook configuration share. Source: pkg/apis/admissionregistration/."""

from urllib.parse import urlsplit

from kapi.admission.matching import UNADMITTED_RESOURCES
from kapi.kinds.admissionregistration.base import ConfigurationStrategy
from kapi.kinds.admissionregistration.expressions import Expressions
from kapi.kinds.admissionregistration.matching import check_match, default_match
from kapi.kinds.base import put_defaults
from kapi.kinds.field import Field, repeated, unique
from kapi.kinds.printing import AGE, count_of
from kapi.registry.kind import PrinterColumn
from kcore.meta import names
from kcore.meta.formats import FORMATS
from kcore.meta.objects import Obj

GROUP = 'admissionregistration.k8s.io'
TIMEOUT_S = 10
MAX_TIMEOUT_S = 30
COLUMNS = (PrinterColumn('Webhooks', count_of('webhooks'), 'integer', description='Number of webhooks.'), AGE)


class WebhooksStrategy(ConfigurationStrategy):
    tells_empty = ('webhooks',)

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
        expressions = Expressions(obj)
        for hook in obj['webhooks']:
            hook['name'].name(_hook_name)
            if not hook['sideEffects'].given:
                hook['sideEffects'].required('must specify one of None, NoneOnDryRun')
            hook['sideEffects'].one_of('None', 'NoneOnDryRun')
            hook['failurePolicy'].one_of('Fail', 'Ignore')
            hook['reinvocationPolicy'].one_of('IfNeeded', 'Never')
            hook['timeoutSeconds'].between(
                1, MAX_TIMEOUT_S, f'the timeout value must be between 1 and {MAX_TIMEOUT_S} seconds'
            )
            check_match(hook)
            expressions.conditions(hook['matchConditions'])
            check_review_versions(hook['admissionReviewVersions'], missing='must specify one of v1, v1beta1')
            check_client(hook['clientConfig'])

    def warn(self, obj: Field) -> None:
        super().warn(obj)
        for hook in obj['webhooks'] if self.gates.is_enabled('ExcludeAdmissionWebhookVirtualResources') else ():
            for rule in hook['rules']:
                groups = [group for group in UNADMITTED_RESOURCES if group in rule['apiGroups']]
                for resource in (f'{r}.{g}' for g in groups for r in UNADMITTED_RESOURCES[g] if r in rule['resources']):
                    rule.warn(f'{resource} is excluded from admission webhooks; this rule will have no effect')


def _hook_name(name: str) -> names.Complaints:
    found = names.dns_subdomain(name)
    if found:
        return (','.join(found),)
    return () if name.count('.') > 1 else ('should be a domain with at least three segments separated by dots',)


def check_review_versions(versions: Field, *, missing: str) -> None:
    if versions.require(missing) and not {'v1', 'v1beta1'} & set(versions.value):
        versions.invalid('must include at least one of v1, v1beta1')
    for version in versions:
        version.matches(names.dns_1035_label)
    for version in repeated(versions):
        version.invalid('duplicate version')


def check_client(config: Field) -> None:
    """Validate a webhook's `clientConfig`. Source: apiserver pkg/util/webhook/validation.go."""
    if ('url' in config) == ('service' in config):
        config.required('exactly one of url or service is required')
    elif 'url' in config:
        _url(config['url'])
    else:
        service = config['service']
        for key, read in (('name', 'namespace'), ('namespace', 'name')):  # upstream swaps the two
            service[key].holding(service.get(read)).require(f'service {key} is required')
        service['port'].between(1, 2**16 - 1, f'port is not valid: {names.PORT_RANGE}')
        service['path'].optional(_service_path)


def _url(field: Field) -> None:
    form = '; desired format: https://host[/path]'
    try:
        url = urlsplit(field.text)
    except ValueError:
        url = None
    text = field.text.partition('#')[0]
    if url is None or not FORMATS['uri'](text if url.scheme or text.startswith(('/', ':')) else f'/{text}'):
        field.required(f'url must be a valid URL: parse "{field.text}": invalid URL{form}')
        return
    for part, wrong, complaint in (
        (url.scheme, url.scheme != 'https', f"'https' is the only allowed URL scheme{form}"),
        ('', not url.netloc.rpartition('@')[2], f'host must be specified{form}'),
        (url.netloc.rpartition('@')[0], '@' in url.netloc, 'user information is not permitted in the URL'),
        (url.fragment, url.fragment, 'fragments are not permitted in the URL'),
        (url.query, url.query, 'query parameters are not permitted in the URL'),
    ):
        if wrong:
            field.holding(part).invalid(complaint)


def _service_path(path: str) -> names.Complaints:
    if not path.startswith('/'):
        return ("must start with a '/'",)
    for i, segment in enumerate(path.removesuffix('/').split('/')[1:]):
        found = names.dns_subdomain(segment)
        if found:
            return (f'segment[{i}]: {found[0]}' if segment else f'segment[{i}] may not be empty',)
    return ()
