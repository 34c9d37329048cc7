# Trains the model of one region: the mean rating, plus an effect of each movie and each user. Effects with few
# ratings are reduced (baseline predictors of Koren, Bell and Volinsky, 2009). Cross-validation finds the best reduction.
train <- function(region, ratings) {
  read <- function(part) {
    all <- read.csv(file.path(ratings, paste0(part, ".csv")))
    all[all$region == region, ]
  }
  known <- read("train")
  if (nrow(known) == 0) stop("no training data for region ", region)
  fold <- seq_len(nrow(known)) %% 5
  validated <- function(shrink) {
    mean(unlist(lapply(0:4, function(k) squares(fit(known[fold != k, ], shrink), known[fold == k, ]))))
  }
  candidates <- c(1, 5, 25, 125)
  shrink <- candidates[which.min(sapply(candidates, validated))]
  model <- fit(known, shrink)
  rmse <- sqrt(mean(squares(model, read("test"))))
  cat(sprintf("%s: %d ratings, shrunk by %d, rmse %.4f\n", region, nrow(known), shrink, rmse))
  saveRDS(model, "model.rds")
  list(rmse = rmse, model = meson_file("model.rds"))
}

effect <- function(residual, group, shrink) {
  tapply(residual, group, sum) / (tapply(residual, group, length) + shrink)
}

of <- function(effects, keys) {
  found <- effects[as.character(keys)]
  ifelse(is.na(found), 0, found)
}

fit <- function(ratings, shrink) {
  mean <- mean(ratings$rating)
  movie <- effect(ratings$rating - mean, ratings$movie, shrink)
  user <- effect(ratings$rating - mean - of(movie, ratings$movie), ratings$user, shrink)
  list(mean = mean, movie = movie, user = user)
}

squares <- function(model, ratings) {
  (ratings$rating - model$mean - of(model$movie, ratings$movie) - of(model$user, ratings$user))^2
}
