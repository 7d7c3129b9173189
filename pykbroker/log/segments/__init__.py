"""Segments, their indexes and their files."""
