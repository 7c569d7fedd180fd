"""API machinery as pure functions: names, kinds, selectors, quantities, patches, field ownership, Status."""
