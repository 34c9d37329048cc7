from metaflow import Run, namespace

namespace("production:helloflow")
print(Run("HelloFlow/HelloFlow-4k2m9x").data.greetings)
