"""CSI node plugins: their registration (`plugins`), and the volumes that they mount for pods (`volumes`)."""
