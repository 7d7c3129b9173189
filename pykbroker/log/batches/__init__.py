"""The validation and conversion of batches before they are appended."""
