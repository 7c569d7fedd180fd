"""Writes the tutorial's examples to files."""

import re
from pathlib import Path


def write_snippets(page: str, folder: Path) -> None:
    for name, text in re.findall(r'(?s)```(?:python|yaml)\n(?:# (\S+)\n)?(.*?)```', page):
        path = folder / (name or 'test_sites.py')
        path.parent.mkdir(exist_ok=True)
        with path.open('a') as file:
            file.write(text)
