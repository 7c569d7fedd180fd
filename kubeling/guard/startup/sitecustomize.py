"""Installs the guard when a child's Python starts, and then runs the `sitecustomize` that this file hides.

Any release of Python may read this file, with or without Kubeling.
"""

import os
import sys

if __name__ == 'sitecustomize' and sys.version_info >= (3, 5):
    import importlib
    import importlib.util

    here = os.path.dirname(os.path.abspath(__file__))
    sys.path[:] = [path for path in sys.path if os.path.abspath(path) != here]
    if os.environ.get('KUBELING_GUARD') and sys.version_info >= (3, 9):
        # Under another name, so that `import kubeling` still finds the child's own installation.
        package = type(sys)('_kubeling_guard')
        package.__path__ = [os.path.dirname(here)]
        sys.modules[package.__name__] = package
        importlib.import_module('_kubeling_guard.child').install()
    this = sys.modules.pop(__name__)
    sys.modules[__name__] = importlib.import_module(__name__) if importlib.util.find_spec(__name__) else this
