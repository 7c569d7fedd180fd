"""The machine capabilities that a node agent reports and `kctl` shows."""

CAPABILITIES_ANNOTATION = 'node.kubeling.dev/capabilities'
"""The Node annotation with a JSON list of rows: what containers need, what they get, and an administrator's command."""
NO_IMAGES = 'stand-ins only'
"""How the row `images` begins on a node that runs no images of registries."""
TRACED_ROW_START = 'tracing, which is no isolation'
"""How the row `sandbox` begins. Only a node that traces its containers has this row."""
