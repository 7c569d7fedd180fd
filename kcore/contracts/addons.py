"""What the API server and the controllers agree on about the objects that Kubeling adds to upstream's defaults."""

from __future__ import annotations

MANAGER = 'kubeling-addons'
"""The field manager of these objects. An object with no other manager yields to a user's object of the same name."""
