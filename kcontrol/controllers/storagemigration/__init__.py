"""StorageVersionMigration: store all objects of a resource again, and trim the `storedVersions` of a CRD."""
