"""The devices that a node declares in its configuration, and the ResourceSlices that publish them."""
