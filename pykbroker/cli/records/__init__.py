"""The commands that read and write records: `consume`, `produce`, `export` and `import`."""
