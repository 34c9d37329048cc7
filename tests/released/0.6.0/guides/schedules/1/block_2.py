prices.with_options(name="prices_eu", schedule=every("15m")).deploy(params={"markets": ["de", "fr"]})
prices.with_options(name="prices_us", schedule=cron("0 6 * * *")).deploy(params={"markets": ["us"]})
