"""What a running supervisor of release 0.2.1 loads after its files have been replaced by those of this release."""
