"""Print the import circles and arrows of a checkout: `python scripts/imports.py [CHECKOUT] [--arrows] [--only kapi]`.

Every import counts, including those inside functions and under `if TYPE_CHECKING`. No code of the checkout is run.
A circle is a set of files that all reach each other by imports. A part is a direct child of a package: a folder or a
file. An arrow leads from one part to another that it imports.
"""

import argparse
import ast
from collections.abc import Container, Iterator, Mapping
from importlib.util import resolve_name
from pathlib import Path

from kubeling.packages import PACKAGES

ROOT = Path(__file__).resolve().parent.parent

Graph = Mapping[str, set[str]]


def module_files(root: Path, package: str) -> dict[str, Path]:
    """The file of each module of a package."""
    return {
        '.'.join(path.relative_to(root).with_suffix('').parts).removesuffix('.__init__'): path
        for path in sorted((root / package).rglob('*.py'))
    }


def imported(tree: ast.Module, folder: str, modules: Container[str]) -> Iterator[str]:
    """The modules that a file imports. folder: the dotted name that its relative imports start from."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = resolve_name('.' * node.level + (node.module or ''), folder)
            for alias in node.names:
                yield f'{base}.{alias.name}' if f'{base}.{alias.name}' in modules else base


def folder_of(name: str, path: Path) -> str:
    return name if path.name == '__init__.py' else name.rpartition('.')[0]


def import_graph(root: Path, package: str) -> Graph:
    """For each module of a package, the modules of that package which it imports."""
    files = module_files(root, package)
    return {
        name: set(imported(ast.parse(path.read_bytes()), folder_of(name, path), files)) & files.keys()
        for name, path in files.items()
    }


def child_of(module: str, folder: str) -> str:
    """The child of `folder` that holds the module. Empty for its `__init__.py` and for modules outside it."""
    return module.removeprefix(f'{folder}.').partition('.')[0] if module.startswith(f'{folder}.') else ''


def part_graph(graph: Graph, folder: str) -> Graph:
    parts: dict[str, set[str]] = {}
    for module, targets in graph.items():
        part = child_of(module, folder)
        if part:
            parts.setdefault(part, set()).update({child_of(target, folder) for target in targets} - {part, ''})
    return parts


def circles(graph: Graph) -> list[list[str]]:
    """The strongly connected components with more than one node, largest first."""
    reach = {node: _reachable(graph, node) for node in graph}
    found = {frozenset(other for other in reach[node] if node in reach[other]) for node in graph}
    return sorted((sorted(circle) for circle in found if len(circle) > 1), key=lambda circle: (-len(circle), circle))


def _reachable(graph: Graph, start: str) -> set[str]:
    seen = {start}
    todo = [start]
    while todo:
        new = graph[todo.pop()] - seen
        seen |= new
        todo += new
    return seen


def report(package: str, graph: Graph, *, arrows: bool) -> Iterator[str]:
    parts = part_graph(graph, package)
    circular = sum(len(parts[part] & set(circle)) for circle in circles(parts) for part in circle)
    total = sum(map(len, parts.values()))
    yield f'{package}: {len(graph)} files, {len(parts)} parts, {total} arrows, {circular} of them on a circle of parts'
    for circle in circles(graph):
        yield f'  circle of {len(circle)} files: ' + ' '.join(name.removeprefix(f'{package}.') for name in circle)
    if arrows:
        yield from (f'  {part} -> {" ".join(sorted(targets))}' for part, targets in parts.items() if targets)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('checkout', nargs='?', type=Path, default=ROOT, help='default: this one')
    parser.add_argument('--arrows', action='store_true', help='list every arrow')
    parser.add_argument('--only', choices=PACKAGES, help='one package instead of all')
    args = parser.parse_args()
    for package in [args.only] if args.only else PACKAGES:
        if not (args.checkout / package).is_dir():
            parser.error(f'{args.checkout} has no package {package}')
        print(*report(package, import_graph(args.checkout, package), arrows=args.arrows), sep='\n')


if __name__ == '__main__':
    main()
