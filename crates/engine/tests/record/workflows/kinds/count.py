from pyspark.sql import SparkSession  # type: ignore[import-not-found]

import meson

meson.output(rows=SparkSession.builder.getOrCreate().range(17).count())
