"""Dumps of known topics that Spark, pandas, kcat and rpk have written. make.py writes them again."""
