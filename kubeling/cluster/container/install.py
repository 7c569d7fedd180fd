"""The last step of the image's build. It makes the copied code importable, compiled and readable for any user."""

import compileall
import os
import site
import sys
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.container.sharing import CODE, HOME


def main() -> None:
    script = f'#!{sys.executable}\nimport sys\nfrom kctl.main import main\nsys.exit(main())\n'
    _write(Path(sys.executable).with_name('kctl'), script, 0o755)
    # The libraries and the code go first on the path, because the base may have other releases of them.
    folders = os.environ['PYTHONPATH'].split(os.pathsep)
    _write(Path(site.getsitepackages()[0], 'kubeling.pth'), f'import sys; sys.path[:0] = {folders!r}\n', 0o644)
    HOME.mkdir(exist_ok=True)
    for folder, _, _ in os.walk(CODE.parent):
        Path(folder).chmod(0o755)
    # The official images have no bytecode for the standard library, and an ordinary user could not write it.
    compileall.compile_dir(Path(os.__file__).parent, maxlevels=1, quiet=2, workers=0)
    if not compileall.compile_dir(CODE, quiet=1, workers=0):
        sys.exit(1)


def _write(path: Path, text: str, mode: int) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    Env.real().disk.replace(path, text.encode(), sync=False)
    path.chmod(mode)


if __name__ == '__main__':
    main()
