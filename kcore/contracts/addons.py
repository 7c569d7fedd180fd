"""What the API server and the controllers agree on about the objects that Kubeling adds to upstream's defaults."""

ADDON_MANAGER = 'kubeling-addons'
"""The field manager of Kubeling's add-on objects. One with no other manager yields to a user's of the same name."""
