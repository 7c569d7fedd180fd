"""Each gated field exists. A path with a mistake would leave its field writable behind a closed gate."""

from kapi.kinds.gates import FIELDS
from kapi.schemas import builtin
from kcore.features.gates import gates_of
from kcore.features.table import GATES, RELEASES
from kcore.meta.schema import Node

SCHEMAS = [builtin.builtin_definitions(gates_of(f'1.{minor}')) for minor in RELEASES]


def roots(kind: str) -> list[Node]:
    """The schemas of a kind, or of `PodSpec`, in each release and version."""
    return [found.node(name) for found in SCHEMAS for name in found.schemas if name.endswith(f'.{kind}')]


def children(nodes: list[Node], key: str) -> list[Node]:
    if key == '*':
        return [node.items for node in nodes if node.items]
    holders = [node.items or node for node in nodes]
    return [holder.fields[key] for holder in holders if key in holder.fields]


def has_path(nodes: list[Node], path: str) -> bool:
    """Whether each choice of each step leads to a field."""
    for step in path.split('.'):
        choices = [children(nodes, key) for key in step.split('|')]
        if not all(choices):
            return False
        nodes = [node for choice in choices for node in choice]
    return True


def test_each_gate_of_a_field_has_its_releases() -> None:
    assert FIELDS.keys() - GATES.keys() == set(), 'add it to GATES in kcore/features/table.py'


def test_each_gated_path_leads_to_a_field_of_some_release() -> None:
    wrong = [
        f'{gate}: {kind} {path}'
        for gate, gated in FIELDS.items()
        for kind, paths in gated.fields.items()
        for path in paths
        if not has_path(roots(kind), path)
    ]
    assert wrong == [], 'correct FIELDS in kapi/kinds/gates.py'
