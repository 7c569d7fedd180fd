"""The command line. What its commands do is in `kubeling`."""
