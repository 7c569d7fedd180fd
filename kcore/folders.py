"""Where Kubeling keeps a user's files outside the data directories."""

import os
from pathlib import Path


def user_folder(variable: str, default: str) -> Path:
    """Kubeling's folder in one of the user's directories. Source: the XDG Base Directory Specification."""
    named = os.environ.get(variable, '')
    return (Path(named) if os.path.isabs(named) else Path.home() / default) / 'kubeling'
