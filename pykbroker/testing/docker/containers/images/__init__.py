"""What pykbroker knows about container images.

names.py         the spellings of an image's name
family.py        what describes a family of images
families.py      the families, with their properties files (sample_files.py) and log lines (log_lines.py)
paths.py         which paths an image has, lacks, or may have
releases.py      the Kafka release in an image
recognition.py   what an image of no known family runs, and `--image-family`
"""
