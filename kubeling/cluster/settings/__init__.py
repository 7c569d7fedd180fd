"""A cluster's settings, and the files, addresses and components that follow from them."""
