"""etcd's messages as classes of the `protobuf` library: `messages.PutRequest(key=b'a')`, `messages.Compare.EQUAL`.

They are built from `schema` in a pool of their own, so they need no generated code, fit any release of the library, and
do not collide with those of another etcd client in the process.
"""

from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from kcore.etcd.schema import ENUMS, MESSAGES

_PACKAGE = 'etcdserverpb'
_Field = descriptor_pb2.FieldDescriptorProto


def _add_field(message: Any, text: str) -> None:
    label, _, kind = text.partition(' ')
    label, _, number = label.partition('=')
    oneof, _, name = label.rpartition('.')
    following = message.field[-1].number + 1 if message.field else 1
    field = message.field.add(name=name, number=int(number or following))
    field.label = _Field.LABEL_REPEATED if kind.endswith('[]') else _Field.LABEL_OPTIONAL
    kind = kind.removesuffix('[]') or 'ResponseHeader'
    if kind.islower():
        field.type = _Field.Type.Value(f'TYPE_{kind.upper()}')
    elif kind in MESSAGES:
        field.type = _Field.TYPE_MESSAGE
        field.type_name = f'.{_PACKAGE}.{kind}'
    else:
        scope = '' if kind in ENUMS else f'{message.name}.'
        field.type = _Field.TYPE_ENUM
        field.type_name = f'.{_PACKAGE}.{scope}{kind}'
    if oneof:
        field.oneof_index = 0
        if not message.oneof_decl:
            message.oneof_decl.add(name=oneof)


def _classes() -> dict[str, Any]:
    file = descriptor_pb2.FileDescriptorProto(name='etcd.proto', package=_PACKAGE, syntax='proto3')
    scopes = {'': file} | {name: file.message_type.add(name=name) for name in MESSAGES}
    for path, values in ENUMS.items():
        scope, _, name = path.rpartition('.')
        scopes[scope].enum_type.add(name=name, value=[{'name': v, 'number': n} for n, v in enumerate(values.split())])
    for name, fields in MESSAGES.items():
        for field in filter(None, fields.split(', ')):
            _add_field(scopes[name], field)
    types = descriptor_pool.DescriptorPool().AddSerializedFile(file.SerializeToString()).message_types_by_name
    return {name: message_factory.GetMessageClass(types[name]) for name in MESSAGES}


CLASSES = _classes()
globals().update(CLASSES)
NOSPACE = 1
"""The value of etcd's AlarmType for a store that is out of space."""
CORRUPT = 2
"""The value of etcd's AlarmType for a member with wrong contents."""


def __getattr__(name: str) -> Any:
    """Tell type checkers that the module has more names than they see."""
    raise AttributeError(f"etcd's API has no message {name}")
