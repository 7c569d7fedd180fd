"""CSIDriver: the capabilities and requirements of a storage driver."""

from datetime import datetime

from kapi.kinds.base import PlainStrategy, ensure_spec, fill_empty, put_defaults
from kapi.kinds.field import IMMUTABLE, Field, unique
from kapi.kinds.printing import AGE, NONE, UNSET, flag
from kapi.kinds.rules import check_token_lifetime
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path


class CSIDriverStrategy(PlainStrategy):
    rechecks_name = False
    unconditional_update = False
    returns_deleted_object = True

    def default(self, obj: Obj) -> None:
        put_defaults(
            ensure_spec(obj),
            attachRequired=True,
            podInfoOnMount=False,
            storageCapacity=False,
            fsGroupPolicy='ReadWriteOnceWithFSType',
            requiresRepublish=False,
            seLinuxMount=False,
        )
        fill_empty(obj['spec'], volumeLifecycleModes=['Persistent'])
        if self.gates.is_enabled('VolumeLimitScaling'):
            put_defaults(obj['spec'], preventPodSchedulingIfMissing=False)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        if old is not None and new['spec'] != old.get('spec'):  # upstream counts from 0 here
            new['metadata']['generation'] = old['metadata'].get('generation', 0) + 1

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        spec['fsGroupPolicy'].one_of('File', 'None', 'ReadWriteOnceWithFSType')
        modes = spec['volumeLifecycleModes']
        for mode in modes:
            modes.holding(mode.value).one_of('Persistent', 'Ephemeral')
        unique(request['audience'] for request in spec['tokenRequests'])
        for request in spec['tokenRequests']:
            check_token_lifetime(request['expirationSeconds'])
        spec['nodeAllocatableUpdatePeriodSeconds'].at_least(10, 'must be greater than or equal to 10 seconds')
        secrets = spec['serviceAccountTokenInSecrets']
        if secrets.given and not spec['tokenRequests']:
            secrets.invalid('serviceAccountTokenInSecrets is set but no tokenRequests are specified')

    def check_update(self, obj: Field) -> None:
        spec = obj['spec']
        spec.immutable('volumeLifecycleModes')
        if spec['attachRequired'].changed:
            spec['attachRequired'].named('attachedRequired').invalid(IMMUTABLE)

    def warn(self, obj: Field) -> None:
        requests = obj['spec']['tokenRequests']
        decided = 'serviceAccountTokenInSecrets' in obj['spec']
        if requests and requests.changed and not decided and self.gates.is_enabled('CSIServiceAccountTokenSecrets'):
            obj.warn(
                'spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent '
                'possible logging of tokens in volume attributes'
            )


def _tokens(obj: Obj, _now: datetime) -> str:
    requests = get_path(obj, 'spec.tokenRequests')
    return ','.join(request.get('audience') or '' for request in requests) if requests else UNSET


def _modes(obj: Obj, _now: datetime) -> str:
    return ','.join(get_path(obj, 'spec.volumeLifecycleModes') or ()) or NONE


KIND = Kind(
    resource=Resource('storage.k8s.io', 'v1', 'csidrivers', 'CSIDriver', namespaced=False),
    strategy=CSIDriverStrategy(),
    columns=(
        PrinterColumn(
            'AttachRequired', flag('spec.attachRequired'), 'boolean', description='Volumes must be attached first.'
        ),
        PrinterColumn('PodInfoOnMount', flag('spec.podInfoOnMount'), 'boolean', description='Wants to know the pod.'),
        PrinterColumn('StorageCapacity', flag('spec.storageCapacity'), 'boolean', description='Reports capacity.'),
        PrinterColumn('TokenRequests', _tokens, description='Audiences of the tokens it wants.'),
        PrinterColumn(
            'RequiresRepublish', flag('spec.requiresRepublish'), 'boolean', description='Wants to be asked again.'
        ),
        PrinterColumn('Modes', _modes, description='Lifecycles of its volumes.'),
        AGE,
    ),
)
