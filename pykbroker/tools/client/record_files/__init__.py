"""The file formats of `pykbroker export` and `pykbroker import`: JSON, CSV, Parquet and Kafka's log segments."""
