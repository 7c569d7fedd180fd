"""Text that people write and read: durations, aligned columns and explanations. This package is internal."""
