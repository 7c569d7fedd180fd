"""Read the types and string constants of Kubernetes' API packages from their Go source.

This is no Go parser. It relies on gofmt's layout, and on API types having one field on each line.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

_COMMENT = r'(?P<comment>(?:^[ \t]*//.*\n)*)'
_IMPORT = re.compile(r'^(?:import |\t)(?:(\w+) )?"(k8s\.io/[^"]+)"$', re.MULTILINE)
_TYPE = re.compile(
    r'(?P<above>(?:^// \+.*\n)+\n)?'
    + _COMMENT
    + r'^type (?P<name>\w+) (?:struct \{\n(?P<body>(?:.*\n)*?)\}|(?P<alias>= )?(?P<base>\S+))',
    re.MULTILINE,
)
_FIELD = re.compile(_COMMENT + r'^\t(?:\w+ +)?(?P<type>\S+) +`(?P<tags>.*)`', re.MULTILINE)
_CONSTANT = re.compile(r'^(?:const |\t)(\w+) +(?:(\w+) +)?= (?:(\w+)\()?("[^"]*"|[\w.]+)\)?(?: +//.*)?$', re.MULTILINE)
_NAME = re.compile(r'(?:(\w+)\.)?\b([A-Z]\w*)')
_FULL_NAME = re.compile(r'k8s\.io/[^]]+')
_TAG = re.compile(r'(\w+):"([^"]*)"')
_MARKER = re.compile(r'// *\+([\w:-]+)(?:=(.*))?$', re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Field:
    type: str
    """A type expression with full names: `[]k8s.io/api/core/v1.Container`."""
    tags: dict[str, str]
    markers: dict[str, str]
    """The comment's `+name=value` lines."""
    is_described: bool


@dataclass(frozen=True, slots=True)
class Type:
    base: str
    """The type expression that it is declared as; `struct` for a struct."""
    markers: dict[str, str]
    fields: list[Field]
    is_alias: bool
    values: list[str] = field(default_factory=list)
    """The string constants of this type."""


class Source:
    """The packages below `k8s.io`. Each is read at its first use, from the first root that has it."""

    def __init__(self, roots: Sequence[Path]) -> None:
        self._roots = roots
        self._read: set[str] = set()
        self._types: dict[str, Type] = {}
        self._constants: dict[str, str] = {}

    def type(self, name: str) -> Type:
        """The type with a full name. Raises KeyError."""
        self._package(name.rpartition('.')[0])
        return self._types[name]

    def fields(self, name: str) -> list[Field]:
        """The fields of a struct, with each alias in their types replaced by what it stands for."""

        def resolved(found: re.Match[str]) -> str:
            declared = self.type(found[0])
            return declared.base if declared.is_alias else found[0]

        return [replace(one, type=_FULL_NAME.sub(resolved, one.type)) for one in self.type(name).fields]

    def constant(self, name: str) -> str:
        """The string constant with a full name. Raises KeyError."""
        self._package(name.rpartition('.')[0])
        return self._constants[name]

    def _package(self, package: str) -> None:
        if package in self._read:
            return
        self._read.add(package)
        folders = [folder for root in self._roots if (folder := root / package.removeprefix('k8s.io/')).is_dir()]
        files = sorted(folders[0].glob('*.go')) if folders else []
        texts = [path.read_text() for path in files if not re.search('generated|_test', path.name)]
        named = [(text, _qualifier(package, text)) for text in texts]
        for text, full in named:
            self._declare_types(text, full)
        for text, full in named:
            self._declare_constants(text, full)

    def _declare_types(self, text: str, full: Callable[[str], str]) -> None:
        for found in _TYPE.finditer(text):
            fields = [_field(one, full) for one in _FIELD.finditer(found['body'] or '')]
            base = full(found['base'] or 'struct').removesuffix('{}')
            markers = dict(_MARKER.findall((found['above'] or '') + found['comment']))
            self._types[full(found['name'])] = Type(base, markers, fields, bool(found['alias']))

    def _declare_constants(self, text: str, full: Callable[[str], str]) -> None:
        for name, declared, converted, literal in _CONSTANT.findall(text):
            owner = self._types.get(full(declared or converted))
            if owner:
                if literal[0] != '"':
                    self._package(full(literal).rpartition('.')[0])
                value = literal[1:-1] if literal[0] == '"' else self._constants.get(full(literal))
                if value is not None:
                    self._constants[full(name)] = value
                    owner.values.append(value)


def _qualifier(package: str, text: str) -> Callable[[str], str]:
    """The function that gives full names to the exported names in an expression of one file."""
    imports = {alias or path.rpartition('/')[2]: path for alias, path in _IMPORT.findall(text)} | {None: package}
    return partial(_NAME.sub, lambda name: f'{imports.get(name[1], name[1])}.{name[2]}')


def _field(found: re.Match[str], full: Callable[[str], str]) -> Field:
    tags = dict(_TAG.findall(found['tags']))
    markers = dict(_MARKER.findall(found['comment']))
    return Field(full(found['type']), tags, markers, bool(re.search(r'// *[^+\s]', found['comment'])))
