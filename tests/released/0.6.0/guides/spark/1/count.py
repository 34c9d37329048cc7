# file: count.py
import os, sys
from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate()
users = spark.read.csv(f"file://{sys.argv[1]}", sep="\t", header=True)
users.groupBy("region").count().write.parquet(f"file://{os.environ['MESON_ARTIFACT_COUNTS']}")
