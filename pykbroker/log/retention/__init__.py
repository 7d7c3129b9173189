"""Retention by time and size."""
