"""A script that loads modules of an earlier release, replaces its files, and runs the imports in their functions.

Arguments: a symbolic link on the module path that leads to that release, the link's new target, and the modules.
It prints a JSON object with the error of each import statement, or null. That includes the statements in the modules
which these imports load.
"""

import ast
import importlib
import json
import sys
from pathlib import Path


def late_imports(source):
    functions = [n for n in ast.walk(ast.parse(source)) if isinstance(n, ast.FunctionDef | ast.AsyncFunctionDef)]
    imports = [n for function in functions for n in ast.walk(function) if isinstance(n, ast.ImportFrom)]
    return {ast.unparse(n) for n in imports if n.module.startswith('k')}


def new_statements(link, seen):
    """The late imports of the loaded modules whose files are not in `seen` yet. This adds the files."""
    loaded = {getattr(module, '__file__', None) or '' for module in list(sys.modules.values())}
    sources = [Path(file).read_text() for file in loaded - seen if file.startswith(link)]
    seen |= loaded
    # The linter demands this mark on each import in a function, so other files need no parsing.
    return sorted({one for source in sources if 'PLC0415' in source for one in late_imports(source)})


def main(link, target, *modules):
    for name in modules:
        importlib.import_module(name)
    seen = set()
    statements = new_statements(link, seen)
    Path(link).unlink()
    Path(link).symlink_to(target)
    importlib.invalidate_caches()
    errors = {}
    while statements:
        for statement in statements:
            try:
                exec(statement, {})
                errors[statement] = None
            except Exception as e:
                errors[statement] = f'{type(e).__name__}: {e}'
        statements = new_statements(link, seen)
    json.dump(errors, sys.stdout)


if __name__ == '__main__':
    main(*sys.argv[1:])
