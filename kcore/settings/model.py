"""The base class of settings. Its members have the names of those of pydantic's models. See `kcore.validation`."""

import copy
import inspect
import os
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from typing import Annotated, Any, ClassVar, NamedTuple, Self, TypedDict, Unpack, get_args, get_origin

from pydantic_core import (
    InitErrorDetails,
    SchemaSerializer,
    SchemaValidator,
    ValidationError,
    core_schema,
)

from kcore.log import Level
from kcore.settings import flags
from kcore.validation import Bounds, schema_of


class Setting(NamedTuple):
    """The declaration of one field of a `Config`."""

    default: Any
    """`...` if the setting is required."""
    description: str
    bounds: Bounds
    declared_type: Any = None

    @property
    def annotation(self) -> Any:
        """The type without the checks of an `Annotated`."""
        return get_args(self.declared_type)[0] if get_origin(self.declared_type) is Annotated else self.declared_type

    def is_required(self) -> bool:
        return self.default is ...


class DumpOptions(TypedDict, total=False):
    """The usual options of pydantic's `model_dump`. Its core takes these, and the others too."""

    include: set[str]
    exclude: set[str]
    exclude_unset: bool
    exclude_defaults: bool
    exclude_none: bool


def Field(default: object = ..., *, description: str, **bounds: Unpack[Bounds]) -> Any:
    """Declare a setting. Without a default it is required."""
    return Setting(default, description, bounds)


def relation[C: 'Config'](method: Callable[[C], None]) -> Callable[[C], None]:
    """Mark a method that checks several settings together, once each is valid. It raises ValueError."""
    vars(method)['is_relation'] = True
    return method


class Config:
    """The settings that every process has."""

    env_prefix: ClassVar[str] = ''
    """What the names of the environment variables begin with. Without a prefix, no variable is read."""
    latency_critical: ClassVar[bool] = False
    """Whether the component's process asks the kernel for prompt scheduling."""
    model_fields: ClassVar[Mapping[str, Setting]] = {
        'log_level': Setting('info', 'Lowest level that is logged.', {}, Level)
    }
    _relations_to_check: ClassVar[Sequence[Callable[[Any], None]]] = ()

    log_level: Level
    model_fields_set: frozenset[str]
    """The names of the settings that were given."""

    def __init_subclass__(cls) -> None:
        fields = dict(cls.model_fields)
        for name, annotation in inspect.get_annotations(cls, eval_str=True).items():
            fields[name] = vars(cls)[name]._replace(declared_type=annotation)
            delattr(cls, name)
        cls.model_fields = fields
        own = [member for member in vars(cls).values() if hasattr(member, 'is_relation')]
        cls._relations_to_check = (*cls._relations_to_check, *own)

    def __init__(self, /, **given: object) -> None:
        """Make settings from the given values and the environment. Raises ValidationError."""
        vars(self).update(vars(self.model_validate(self._from_environment() | given)))

    @classmethod
    def load(cls, argv: Sequence[str] | None = None, *, prog: str) -> Self:
        """Read flags; on a mistake print one line that names the flag and exit with code 2."""
        return flags.load(cls, cls.model_fields, argv, prog)

    @classmethod
    def model_validate(cls, given: Mapping[str, object]) -> Self:
        """Make settings from the given values alone. Raises ValidationError."""
        config = cls.__new__(cls)
        vars(config).update(cls._validator().validate_python(given), model_fields_set=frozenset(given))
        try:
            for check in cls._relations_to_check:
                check(config)
        except ValueError as e:
            mistake = InitErrorDetails(type='value_error', input=given, ctx={'error': e})
            raise ValidationError.from_exception_data(cls.__name__, [mistake]) from None
        return config

    @classmethod
    def model_construct(cls, **given: object) -> Self:
        """Make settings without any check. Required ones may be missing."""
        defaults = {name: field.default for name, field in cls.model_fields.items() if not field.is_required()}
        config = cls.__new__(cls)
        vars(config).update(copy.deepcopy(defaults) | given, model_fields_set=frozenset(given))
        return config

    def model_copy(self, *, update: Mapping[str, object] | None = None, deep: bool = False) -> Self:
        """A copy with some other values, which are not checked."""
        config = copy.deepcopy(self) if deep else copy.copy(self)
        if update:
            vars(config).update(update, model_fields_set=self.model_fields_set.union(update))
        return config

    def model_dump(self, *, mode: str = 'python', **options: Unpack[DumpOptions]) -> dict[str, Any]:
        """Copies of the values, by their names."""
        values: dict[str, Any] = self._serializer().to_python(self._to_dump(options), mode=mode, **options)
        return values

    def model_dump_json(self, *, indent: int | None = None, **options: Unpack[DumpOptions]) -> str:
        return self._serializer().to_json(self._to_dump(options), indent=indent, **options).decode()

    def _to_dump(self, options: DumpOptions) -> dict[str, object]:
        names = self.model_fields_set if options.get('exclude_unset') else self.model_fields.keys()
        return {name: value for name, value in vars(self).items() if name in names}

    def __eq__(self, other: object) -> bool:
        return isinstance(other, type(self)) and self.model_dump() == other.model_dump()

    def __hash__(self) -> int:
        return hash(frozenset(self.model_dump().items()))

    def __repr__(self) -> str:
        values = ', '.join(f'{name}={value!r}' for name, value in self.model_dump().items())
        return f'{type(self).__name__}({values})'

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError(f'{name} cannot be set, because settings are frozen')

    @classmethod
    def _from_environment(cls) -> dict[str, object]:
        """The settings that environment variables give. The case of their names does not matter."""
        if not cls.env_prefix:
            return {}
        names = {cls.env_prefix + name.upper(): name for name in cls.model_fields}
        return {names[variable.upper()]: text for variable, text in os.environ.items() if variable.upper() in names}

    @classmethod
    @cache
    def _validator(cls) -> SchemaValidator:
        fields = {name: _field_schema(field) for name, field in cls.model_fields.items()}
        return SchemaValidator(core_schema.typed_dict_schema(fields, extra_behavior='forbid'), {'title': cls.__name__})

    @classmethod
    @cache
    def _serializer(cls) -> SchemaSerializer:
        fields = {}
        for name, field in cls.model_fields.items():
            with_default = core_schema.with_default_schema(core_schema.any_schema(), default=field.default)
            fields[name] = core_schema.typed_dict_field(with_default, required=False)
        return SchemaSerializer(core_schema.typed_dict_schema(fields))


def _field_schema(field: Setting) -> core_schema.TypedDictField:
    from_text = partial(flags.from_text, field.annotation)
    schema = core_schema.no_info_before_validator_function(from_text, schema_of(field.declared_type, field.bounds))
    if field.is_required():
        return core_schema.typed_dict_field(schema)
    with_default = core_schema.with_default_schema(schema, default=field.default, validate_default=True)
    return core_schema.typed_dict_field(with_default, required=False)
