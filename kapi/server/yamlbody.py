"""The YAML of a request, with the errors that Kubernetes gives for it. Source of their texts: sigs.k8s.io/yaml."""

from typing import Any

import yaml

from kapi.schemas.schema import STRICT_ERRORS_MAX
from kapi.schemas.sizes import BODY_VALUES_MAX
from kcore import goyaml, yamltree

NODES_MAX = 2 * BODY_VALUES_MAX
"""The most values and keys of a YAML document, with its aliases expanded."""


class NotYaml(ValueError):
    """The body is not valid YAML; the text says where and why."""


def read(data: bytes) -> tuple[Any, list[str]]:
    """The value of the first YAML document, and a line for each repeated key. Go reads no further. Raises NotYaml."""
    try:
        document = next(yamltree.Reader(goyaml.value_of, values_max=NODES_MAX).documents(data), None)
    except yamltree.Refused as e:
        raise NotYaml(e.in_go) from None
    except yaml.MarkedYAMLError as e:
        # Go counts lines from 0, adds 1 only for an error of the scanner, and does not name line 0.
        line = e.problem_mark.line if e.problem_mark else 0
        place = f'line {line + isinstance(e, yaml.scanner.ScannerError)}: ' if line else ''
        raise NotYaml(f'yaml: {place}{e.problem}') from None
    except (yaml.YAMLError, UnicodeError) as e:
        raise NotYaml(f'yaml: {" ".join(str(e).split())}') from None
    if document is None:
        return None, []
    repeated = [
        f'line {yamltree.line_of(one.event)}: key "{one.key}" already set in map'
        for one in document.repetitions[:STRICT_ERRORS_MAX]
    ]
    return document.value, repeated
