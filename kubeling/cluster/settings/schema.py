"""The JSON Schema of kubeling.yaml, with which editors complete and check the file."""

from collections.abc import Iterable

from pydantic.json_schema import GenerateJsonSchema
from pydantic_core import to_jsonable_python

from kcore.meta.objects import Obj
from kcore.settings import Setting
from kcore.validation import schema_of
from kubeling.cluster.settings.configfile import SECTIONS, OptionKey, config_class
from kubeling.cluster.settings.declaration import UNLIMITED
from kubeling.cluster.settings.layout import CONFIG_FILE, Role

_TEXT = ['string', 'number', 'boolean']
"""The JSON types that are accepted for a text. A text is read as it is written, so `1.35` needs no quotes."""


def schema(keys: Iterable[OptionKey]) -> Obj:
    """The schema of a file with these options. Keys of the same name are those of different commands."""
    properties: Obj = {}
    for key in dict.fromkeys(keys):
        if key.name in properties:
            properties[key.name]['description'] += f'\n{key.help}'
        else:
            properties[key.name] = {'description': key.help, **_of_option(key)}
    return {
        '$schema': 'http://json-schema.org/draft-07/schema#',
        'title': CONFIG_FILE,
        'type': ['object', 'null'],
        'properties': properties | {role: _of_section(role) for role in SECTIONS},
        'additionalProperties': False,
    }


def _of_option(key: OptionKey) -> Obj:
    one: Obj = {'type': _TEXT if key.type == 'string' else key.type}
    if key.choices:
        one = {'enum': key.choices}
    if key.type == 'integer' and key.between:
        one['minimum'] = key.between[0]
        if key.between.stop != UNLIMITED:
            one['maximum'] = key.between[-1]
    return {'anyOf': [{'type': 'array', 'items': one}, one]} if key.is_list else one


def _of_section(role: Role) -> Obj:
    settings = config_class(role).model_fields
    return {
        'description': f'Settings of the component `{role}`; see `kctl help flags`.',
        'type': ['object', 'null'],
        'properties': {name.replace('_', '-'): _of_setting(setting) for name, setting in settings.items()},
        'additionalProperties': False,
    }


def _of_setting(setting: Setting) -> Obj:
    flag = GenerateJsonSchema().generate(schema_of(setting.declared_type, setting.bounds))
    default = {} if setting.is_required() else {'default': to_jsonable_python(setting.default)}
    return _of_flag(flag) | default | {'description': setting.description}


def _of_flag(flag: Obj) -> Obj:
    """The schema of a component's setting. A list or a map may also be one text, as on the command line."""
    if flag.get('type') in ('array', 'object'):
        inner = {
            name: _of_flag(flag[name]) for name in ('items', 'additionalProperties') if isinstance(flag.get(name), dict)
        }
        return flag | inner | {'type': [flag['type'], *_TEXT]}
    if flag.get('type') == 'string' and 'enum' not in flag:
        return flag | {'type': _TEXT}
    return flag
