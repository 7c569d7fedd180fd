"""Build the site of the manual. Every warning fails the build, and so does a file that is loaded from another host."""

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from scripts.website import sources
from tests.support.paths import ROOT

SITE = ROOT / 'build' / 'site'
REMOTE = re.compile(
    r"""(?:\bsrc=|<link\b[^>]*\bhref=|\burl\(|@import\s+)["']?((?:https?:)?//[^\s"')>]+)""",
)
"""An address that a browser would load with a page or a style sheet."""


def remote_files(site: Path) -> list[str]:
    """Each place where a page or a style sheet loads something from another host."""
    files = sorted([*site.rglob('*.html'), *site.rglob('*.css')])
    return [f'{file.relative_to(site)} loads {url}' for file in files for url in REMOTE.findall(file.read_text())]


def main() -> int:
    argparse.ArgumentParser(prog='./scripts/site', description=__doc__).parse_args()
    if SITE.exists():
        shutil.rmtree(SITE)
    with tempfile.TemporaryDirectory(prefix='kubeling-site-') as scratch:
        folder = Path(scratch, 'sources')
        sources.write(folder)
        places = ['--conf-dir', Path(__file__).parent, '--doctree-dir', Path(scratch, 'doctrees'), folder, SITE]
        built = subprocess.run([sys.executable, '-m', 'sphinx', '--quiet', '--fail-on-warning', *places], check=False)
    if built.returncode != 0:
        return built.returncode
    remote = remote_files(SITE)
    if remote:
        print(*remote, sep='\n', file=sys.stderr)
        return 1
    print(f'✓ the site is in {SITE}; open its index.html')
    return 0


if __name__ == '__main__':
    sys.exit(main())
