"""Write the dumps in samples/ with the real programs: python -m tests.programs.dumps.make [spark pandas kcat rpk]

It needs Java 17, Maven's repository, the packages pyspark and pandas, and kcat and rpk on the PATH.
"""

import subprocess
import sys
from itertools import islice

from pykbroker.testing import Broker
from tests.programs.dumps.topics import SAMPLES, TIMESTAMP_MS, TOPICS


def dump_with_spark(address):
    import pyspark

    connector = f"org.apache.spark:spark-sql-kafka-0-10_2.13:{pyspark.__version__}"
    builder = pyspark.sql.SparkSession.builder.master("local[1]").config("spark.jars.packages", connector)
    spark = builder.config("spark.ui.enabled", "false").config("spark.driver.host", "127.0.0.1").getOrCreate()

    def save(writer, kind, name):
        folder = SAMPLES / f"spark-{name}-{kind}"
        writer.format(kind).mode("overwrite").save(str(folder))
        for checksum in folder.glob(".*.crc"):
            checksum.unlink()

    for topic in TOPICS:
        options = {"kafka.bootstrap.servers": address, "subscribe": topic, "includeHeaders": "true"}
        binary = spark.read.format("kafka").options(**options).load()
        save(binary.write, "json", topic)
        save(binary.write, "parquet", topic)
        save(binary.drop("headers").write.option("header", "true"), "csv", topic)
        if topic == "binary":
            continue
        cast_value = binary.withColumn("value", binary.value.cast("string"))
        cast = cast_value.withColumn("key", binary.key.cast("string"))
        save(cast.write, "json", f"{topic}-cast")
        if topic == "text":
            save(cast_value.write, "json", "text-cast-value")
            save(binary.select("key", "value").write, "json", "text-two-columns")
            save(cast.drop("headers").write.option("header", "true"), "csv", "text-cast")
            save(cast.drop("headers").write.options(header="true", escape='"'), "csv", "text-cast-rfc")
    spark.stop()


def dump_with_pandas(address):
    import pandas
    from kafka import KafkaConsumer

    for topic, records in TOPICS.items():
        consumer = KafkaConsumer(topic, bootstrap_servers=address, auto_offset_reset="earliest")
        frame = pandas.DataFrame(sorted(islice(consumer, len(records))))
        consumer.close()
        frame.to_csv(SAMPLES / f"pandas-{topic}.csv")
        if topic != "binary":  # pandas cannot write other bytes than UTF-8 as JSON.
            frame.to_json(SAMPLES / f"pandas-{topic}.json")
            frame.to_json(SAMPLES / f"pandas-{topic}.jsonl", orient="records", lines=True)


def dump_with_kcat(address):
    for topic in TOPICS:
        output = subprocess.check_output(["kcat", "-C", "-J", "-e", "-q", "-b", address, "-t", topic])
        (SAMPLES / f"kcat-{topic}.json").write_bytes(output)


def dump_with_rpk(address):
    for topic in TOPICS:
        output = subprocess.check_output(
            ["rpk", "topic", "consume", topic, "-o", ":end", "-X", f"brokers={address}"]
        )
        (SAMPLES / f"rpk-{topic}.json").write_bytes(output)


PROGRAMS = {
    "spark": dump_with_spark,
    "pandas": dump_with_pandas,
    "kcat": dump_with_kcat,
    "rpk": dump_with_rpk,
}


def main(names):
    SAMPLES.mkdir(exist_ok=True)
    with Broker({"log.retention.ms": -1}) as broker:
        for topic, records in TOPICS.items():
            broker.create_topic(topic, 1 + max(partition for partition, *_ in records))
            for partition, key, value, headers in records:
                broker.produce(
                    topic, value, key=key, headers=headers, partition=partition, timestamp_ms=TIMESTAMP_MS
                )
        for name in names or PROGRAMS:
            PROGRAMS[name](broker.bootstrap_servers)


if __name__ == "__main__":
    main(sys.argv[1:])
