"""The report of import circles, on a small checkout."""

from pathlib import Path

from scripts.imports import import_graph, report


def test_a_circle_is_found_through_type_checking_relative_and_late_imports(tmp_path: Path) -> None:
    (tmp_path / 'kapi' / 'room').mkdir(parents=True)
    for name, text in {
        'a': 'if TYPE_CHECKING:\n    from kapi.room import B',
        'room/__init__': 'from . import b',
        'room/b': 'def f():\n    from ..a import A',
        'outside': 'import os, kapi.a',
    }.items():
        (tmp_path / 'kapi' / f'{name}.py').write_text(text)
    assert list(report('kapi', import_graph(tmp_path, 'kapi'), arrows=False)) == [
        'kapi: 4 files, 3 parts, 3 arrows, 2 of them on a circle of parts',
        '  circle of 3 files: a room room.b',
    ]
