"""The choice of an answer's format from the header Accept."""

import pytest

from kapi.errors import NotAcceptable
from kapi.server.negotiation import JSON, PROTOBUF, YAML, error_form, negotiate

AS = ';g=meta.k8s.io;v=v1;as='
METADATA = f'{PROTOBUF}{AS}PartialObjectMetadata'
METADATA_LIST = f'{PROTOBUF}{AS}PartialObjectMetadataList'


@pytest.mark.parametrize(
    ('accept', 'options', 'media', 'of_errors'),
    [
        (f'{PROTOBUF}, */*', {}, PROTOBUF, PROTOBUF),
        (f'{PROTOBUF};stream=watch', {'watch': True}, PROTOBUF, PROTOBUF),
        (f'{PROTOBUF}, {JSON}', {'protobuf': 'metadata'}, JSON, PROTOBUF),
        (PROTOBUF, {'protobuf': 'metadata'}, None, PROTOBUF),
        (METADATA, {'protobuf': 'metadata'}, PROTOBUF, JSON),
        (METADATA, {'protobuf': 'nothing'}, None, JSON),
        (f'{PROTOBUF}{AS}Table, {YAML}', {}, YAML, YAML),
        (f'{JSON}{AS}Table, {YAML}', {'tables': False}, YAML, YAML),
        (f'*/*, {YAML}', {}, YAML, YAML),
        (f'{YAML};q=0', {}, YAML, YAML),
        (f'{JSON};stream=other, {JSON};sv=v2, {JSON};v=v1', {}, None, JSON),
        ('application/*', {}, None, JSON),
        (f'{YAML}, {JSON}', {'watch': True}, None, YAML),
    ],
)
def test_the_first_alternative_that_a_route_can_send_is_chosen(accept, options, media, of_errors):
    assert error_form(accept).media == of_errors
    if media is None:
        with pytest.raises(NotAcceptable):
            negotiate(accept, **options)
    else:
        assert negotiate(accept, **options).media == media
