"""APIService: a group and version that another server answers for."""

from datetime import datetime

from kapi.kinds.base import PlainStrategy, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import RESET_FOR_STATUS, STATUS_OWNS_NO_METADATA
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_condition, get_path

ALWAYS_AVAILABLE = 'Local APIServices are always available'


class APIServiceStrategy(PlainStrategy):
    name_check = staticmethod(names.path_segment)
    unconditional_update = False
    status_keeps = RESET_FOR_STATUS
    unowned = STATUS_OWNS_NO_METADATA

    def default(self, obj: Obj) -> None:
        service = get_path(obj, 'spec.service')
        if isinstance(service, dict):
            put_defaults(service, port=443)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        if old is None and get_path(new, 'spec.service') is None:
            available = {'type': 'Available', 'status': 'True', 'reason': 'Local', 'message': ALWAYS_AVAILABLE}
            new['status'] = {
                'conditions': [{**available, 'lastTransitionTime': new['metadata'].get('creationTimestamp')}]
            }

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        group = spec['group']
        version = spec['version']
        wanted = f'{version.text}.{group.text}'
        for name in obj['metadata'].filled('generateName', 'name'):
            if name.text != wanted:
                name.invalid(f'must be `spec.version+"."+spec.group`: "{wanted}"')
        if version.value != 'v1':
            group.require('only v1 may have an empty group and it better be legacy kube')
        group.optional()
        version.matches(names.dns_1035_label)
        for key, most in (('groupPriorityMinimum', 20_000), ('versionPriority', 1000)):
            spec[key].holding(spec[key].number).between(1, most, f'must be positive and less than {most}')
        if 'service' in spec:
            service = spec['service']
            service.has('namespace')
            service.has('name')
            service['port'].between(1, 65535, f'port is not valid: {names.PORT_RANGE}')
            if spec['insecureSkipTLSVerify'] and spec['caBundle']:
                spec['insecureSkipTLSVerify'].invalid('may not be true if caBundle is present')
        else:
            for field in spec.filled('caBundle', 'insecureSkipTLSVerify'):
                field.invalid(f'local APIServices may not have {"a " if field.key == "caBundle" else ""}{field.key}')

    def check_status(self, status: Field) -> None:
        for condition in status['conditions']:
            condition['status'].exactly('True', 'False', 'Unknown')


def _service(obj: Obj, _now: datetime) -> str:
    found = get_path(obj, 'spec.service')
    return f'{found.get("namespace", "")}/{found.get("name", "")}' if found else 'Local'


def _available(obj: Obj, _now: datetime) -> str:
    found = get_condition(obj, 'Available')
    if found is None:
        return 'Unknown'
    status = str(found.get('status'))
    return f'{status} ({found["reason"]})' if status != 'True' and found.get('reason') else status


KIND = Kind(
    resource=Resource('apiregistration.k8s.io', 'v1', 'apiservices', 'APIService', namespaced=False),
    strategy=APIServiceStrategy(),
    categories=('api-extensions',),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Service', _service, description='Who answers.'),
        PrinterColumn('Available', _available, description='Whether it does.'),
        AGE,
    ),
)
