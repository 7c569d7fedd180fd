"""The Accept header: which form is chosen, and what gets 406. The twin reads only JSON, so each case ends in that."""

from tests.twin.cases._objects import config_map
from tests.twin.session import Session

_JSON = 'application/json'
_PROTOBUF = 'application/vnd.kubernetes.protobuf'
_AS = ';g=meta.k8s.io;v=v1;as='


def the_first_alternative_that_can_be_served_is_chosen(api: Session) -> None:
    obj = api.given(config_map())
    for accept in (
        f'{_PROTOBUF}{_AS}Table',
        f'{_PROTOBUF}{_AS}Table, {_JSON}',
        f'{_PROTOBUF};q=0.5, {_JSON}',
        'application/*',
        f'{_JSON};stream=watch',
        f'{_JSON};stream=other',
        f'{_JSON}{_AS}Other',
        f'{_JSON};g=meta.k8s.io',
        f'{_JSON};v=v1',
        f'{_JSON};sv=v2',
        f'*/*, {_JSON}{_AS}PartialObjectMetadata',
        f'{_JSON};as=Table',
        f'{_JSON};sv=v1',
        f'{_JSON};q=0',
        'application/cbor',
        'text/html',
        'text/html, */*',
        f'{_JSON}{_AS}PartialObjectMetadata',
        f'{_JSON}{_AS}PartialObjectMetadataList',
        f'{_JSON};g=meta.k8s.io;v=v1beta1;as=PartialObjectMetadata',
    ):
        api.note = accept
        api.get(obj, headers={'Accept': accept})
        api.list(obj, headers={'Accept': accept}, labelSelector='none')
