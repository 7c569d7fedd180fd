"""The machine capabilities that a node agent reports and `kctl` shows."""

from __future__ import annotations

ANNOTATION = 'node.kubeling.dev/capabilities'
"""Of a Node: a JSON list of rows, each of them what containers need, what they get, and an administrator's command."""
