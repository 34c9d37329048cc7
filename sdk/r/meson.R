# Functions for steps in R. Every process of a step can load them:
#
#   source(file.path(Sys.getenv("MESON_LIB"), "meson.R"))
#   meson_output(rmse = 0.9, model = meson_file("model.rds"))
#
# `r(call = "steps.R:fit")` runs meson_call("steps.R:fit"). It needs only packages that are part of R.

# Writes outputs of the step. It must declare their names in `outputs`.
meson_output <- function(...) {
  values <- list(...)
  for (name in names(values)) .meson_write(name, values[[name]])
}

# Shows how much of the step is done, from 0 to 100.
meson_progress <- function(percent, message = "") {
  line <- paste(round(percent), gsub("\\s+", " ", message))
  cat(line, "\n", sep = "", file = Sys.getenv("MESON_PROGRESS"), append = TRUE)
}

# Writes the report of the step. Replaces an earlier report.
meson_report <- function(markdown) cat(markdown, file = Sys.getenv("MESON_REPORT"))

# Returns the folder for checkpoints. At the start of an attempt, it has the last committed one, or is empty.
meson_checkpoint_dir <- function() Sys.getenv("MESON_CHECKPOINT")

# Commits the content of this folder. With `wait = FALSE`, the step continues during the upload.
meson_checkpoint <- function(wait = TRUE) {
  request <- paste0(Sys.getenv("MESON_SAVE"), if (!wait) ".background")
  error <- paste0(Sys.getenv("MESON_SAVE"), ".error")
  file.create(request)
  while (file.exists(request)) Sys.sleep(0.01)
  if (file.exists(error)) {
    message <- readLines(error, warn = FALSE)
    unlink(error)
    .meson_stop(message)
  }
}

# Returns whether the step must stop soon. It should then save a checkpoint.
meson_must_stop <- function() file.exists(Sys.getenv("MESON_NOTICE"))

# Logs metrics, like meson_log(step = epoch, loss = 0.4).
meson_log <- function(..., step) {
  values <- vapply(list(...), as.numeric, 0)
  if (sum(nzchar(names(values))) < length(values)) {
    .meson_stop("cannot log a metric without a name: write meson_log(step = 1, loss = 0.4)")
  }
  text <- ifelse(is.na(values), "NaN", .meson_number(values))
  cat(sprintf("%.0f %s %s\n", step, names(values), text), sep = "", file = Sys.getenv("MESON_METRICS"), append = TRUE)
}

# Marks the path of a file or folder as a value that Meson stores.
meson_file <- function(path) structure(list(path = path), class = "meson_file")

# Calls a function as a step. The arguments come from the inputs, loop variables and parameters with the same names. The
# result becomes the outputs.
meson_call <- function(target) {
  file <- sub(":[^:]*$", "", target)
  name <- sub("^.*:", "", target)
  # Warnings appear at once. Otherwise, they would follow the reason of a failure.
  options(keep.source = TRUE, warn = 1)
  calls <- NULL
  remember <- function(error) calls <<- sys.calls()
  tryCatch(
    withCallingHandlers(.meson_run(file, name), error = remember),
    error = function(error) .meson_fail(error, calls)
  )
}

.meson_run <- function(file, name) {
  # R would compile the functions of this file, which takes longer than running them once.
  compile <- compiler::enableJIT(0)
  source(file, keep.source = TRUE)
  call <- get0(name, envir = globalenv(), mode = "function")
  if (is.null(call)) .meson_stop(file, " has no function `", name, "`; correct `call` in the workflow file")
  values <- .meson_parse(.meson_text(Sys.getenv("MESON_VALUES")))
  own <- .meson_names(c(values$inputs, values$items[setdiff(names(values$items), names(values$inputs))]))
  params <- .meson_names(values$params)
  known <- c(own, params[setdiff(names(params), names(own))])
  wrong <- function(...) .meson_stop(file, ":", utils::getSrcLocation(call, "line"), ": ", name, "() ", ...)

  arguments <- formals(call)
  optional <- names(arguments) == "..." | !vapply(arguments, function(default) identical(default, quote(expr = )), NA)
  missing <- setdiff(names(arguments)[!optional], names(known))
  if (length(missing) > 0) {
    wrong("needs the argument `", missing[1], "`; add inputs = {\"", missing[1], "\": ...} to the step, or give the ",
      "argument a default. The step has values for: ", paste(names(known), collapse = ", "))
  }
  wanted <- if ("..." %in% names(arguments)) union(names(own), names(arguments)) else names(arguments)
  compiler::enableJIT(compile)
  result <- do.call(name, lapply(known[intersect(names(known), wanted)], .meson_read), envir = globalenv())
  compiler::enableJIT(0)

  declared <- c(as.character(values$outputs), names(values$artifacts))
  if (length(declared) == 1 && (!is.list(result) || is.data.frame(result) || !declared %in% names(result))) {
    result <- if (is.null(result)) list() else stats::setNames(list(result), declared)
  }
  written <- sub("=.*", "", readLines(Sys.getenv("MESON_OUTPUT"), warn = FALSE))
  written <- c(written, names(Filter(file.exists, values$artifacts)))
  missing <- setdiff(declared, c(names(result), written))
  if (length(missing) > 0) wrong("did not return the output `", missing[1], "`; return list(", missing[1], " = ...)")
  for (output in intersect(declared, names(result))) {
    artifact <- values$artifacts[[output]]
    tryCatch(.meson_write(output, result[[output]], artifact), meson_error = function(error) {
      wrong("returned a wrong value: ", conditionMessage(error))
    })
  }
}

# Stops with a message that is complete: it names the place and the remedy.
.meson_stop <- function(...) {
  stop(structure(class = c("meson_error", "error", "condition"), list(message = paste0(...), call = NULL)))
}

# Prints an error, and ends R. The last line is the reason why the step failed.
.meson_fail <- function(error, calls) {
  message <- conditionMessage(error)
  if (inherits(error, "meson_error")) {
    cat(message, "\n", sep = "", file = stderr())
    quit(status = 78)  # The executor does not try again.
  }
  place <- ""
  cat("Error in ", deparse(conditionCall(error))[1], ":\n", sep = "", file = stderr())
  for (call in calls) {
    source <- attr(call, "srcref")
    file <- attr(source, "srcfile")$filename
    # Only calls in files have both.
    if (is.null(file) || file == "") next
    place <- paste0(file, ":", source[1], ": ")
    cat("  ", place, as.character(source)[1], "\n", sep = "", file = stderr())
  }
  remedy <- if (inherits(error, "packageNotFoundError")) "; install it on the agents"
  cat(place, gsub("\\s+", " ", message), remedy, "\n", sep = "", file = stderr())
  quit(status = if (is.null(remedy)) 1 else 78)
}

# Names of arguments cannot contain `-`.
.meson_names <- function(values) {
  if (length(values) > 0) names(values) <- gsub("-", "_", names(values))
  values
}

.meson_text <- function(path) {
  text <- readChar(path, file.size(path), useBytes = TRUE)
  Encoding(text) <- "UTF-8"
  text
}

# Returns a value with its files as paths. Reads the files that Meson itself wrote.
.meson_read <- function(value) {
  if (!is.list(value)) return(value)
  path <- value[["$file"]]
  if (identical(names(value), "$float")) return(c(nan = NaN, inf = Inf, "-inf" = -Inf)[[value[[1]]]])
  if (length(value) != 1 || is.null(path)) return(.meson_simple(lapply(value, .meson_read)))
  if (endsWith(path, ".value.json")) return(.meson_read(.meson_parse(.meson_text(path))))
  if (endsWith(path, ".table.parquet")) {
    .meson_need_arrow("read ", basename(path))
    return(as.data.frame(arrow::read_parquet(path)))
  }
  path
}

.meson_need_arrow <- function(...) {
  if (!requireNamespace("arrow", quietly = TRUE)) {
    .meson_stop("cannot ", ..., ": R has no package arrow; install it on the agents, or use a CSV file and meson_file()")
  }
}

# Writes an output, or an artifact if its path is given.
.meson_write <- function(name, value, artifact = NULL) {
  if (!is.null(artifact) && inherits(value, "meson_file")) {
    source <- .meson_existing(value$path)
    if (dir.exists(source)) {
      dir.create(artifact, showWarnings = FALSE)
      source <- list.files(source, all.files = TRUE, full.names = TRUE, no.. = TRUE)
    }
    if (!all(file.copy(source, artifact, recursive = TRUE))) .meson_stop("cannot copy ", value$path, " to ", artifact)
    return(invisible())
  }
  if (!is.null(artifact)) {
    # A folder, because the name of the artifact has no ending that tells the type.
    dir.create(artifact, showWarnings = FALSE)
    if (is.data.frame(value)) .meson_table(name, value, artifact)
    else cat(.meson_json(name, value), file = file.path(artifact, paste0(name, ".value.json")))
    return(invisible())
  }
  text <- .meson_json(name, value)
  if (nchar(text, "bytes") > 65536) {
    folder <- .meson_folder()
    path <- file.path(folder, paste0(name, ".value.json"))
    cat(text, file = path)
    text <- .meson_json(name, meson_file(path))
  }
  cat(name, "=", text, "\n", sep = "", file = Sys.getenv("MESON_OUTPUT"), append = TRUE)
}

.meson_folder <- function() {
  folder <- tempfile("", file.path(getwd(), ".meson"))
  dir.create(folder, recursive = TRUE)
  folder
}

.meson_existing <- function(path) {
  if (!file.exists(path)) .meson_stop("there is no file ", path, "; write it before the function returns")
  normalizePath(path)
}

.meson_table <- function(name, value, folder) {
  .meson_need_arrow("store the table `", name, "`")
  path <- file.path(folder, paste0(name, ".table.parquet"))
  arrow::write_parquet(value, path)
  path
}

# Converts a value to JSON. A vector of length 1 becomes a single value, unless it is marked with I().
.meson_json <- function(name, value) {
  if (is.null(value)) return("null")
  if (inherits(value, "meson_file")) return(sprintf('{"$file":%s}', .meson_quote(.meson_existing(value$path))))
  if (is.data.frame(value)) return(.meson_json(name, meson_file(.meson_table(name, value, .meson_folder()))))
  if (is.list(value) && is.null(attr(value, "class"))) {
    parts <- vapply(value, function(part) .meson_json(name, part), "")
    if (is.null(names(value))) return(paste0("[", paste(parts, collapse = ","), "]"))
    return(paste0("{", paste0(.meson_quote(names(value)), ":", parts, collapse = ","), "}"))
  }
  if (is.factor(value)) value <- as.character(value)
  if (!is.atomic(value) || is.complex(value) || is.raw(value)) {
    .meson_stop("cannot store `", name, "`: a value of class ", class(value)[1], " is not JSON; write it with saveRDS(), and ",
      "return meson_file(path)")
  }
  text <- if (is.character(value)) .meson_quote(value)
    else if (is.logical(value)) ifelse(value, "true", "false")
    else if (is.numeric(value)) .meson_number(as.numeric(value))
    else .meson_quote(as.character(value))
  text[is.na(value)] <- "null"
  special <- if (is.double(value) && is.numeric(value)) is.nan(value) | is.infinite(value) else FALSE
  text[special] <- sprintf('{"$float":"%s"}', tolower(value[special]))
  if (length(text) == 1 && !inherits(value, "AsIs")) text else paste0("[", paste(text, collapse = ","), "]")
}

.meson_number <- function(value) {
  short <- sprintf("%.15g", value)
  exact <- !is.finite(value) | suppressWarnings(as.numeric(short)) == value
  ifelse(exact, short, sprintf("%.17g", value))
}

.meson_quote <- function(text) {
  text <- gsub('(["\\\\])', "\\\\\\1", enc2utf8(text))
  for (code in unique(utf8ToInt(paste(regmatches(text, gregexpr("[\001-\037]", text)) |> unlist(), collapse = "")))) {
    text <- gsub(intToUtf8(code), sprintf("\\u%04x", code), text, fixed = TRUE)
  }
  paste0('"', text, '"')
}

# Reads JSON. Arrays of numbers, texts or booleans become vectors, and objects become lists with names.
.meson_parse <- function(text) {
  pattern <- '"[^"\\\\]*+(?:\\\\.[^"\\\\]*+)*+"|[][{}]|true|false|null|-?[0-9][0-9.eE+-]*'
  tokens <- regmatches(text, gregexpr(pattern, text, perl = TRUE))[[1]]
  at <- 0
  value <- function() {
    at <<- at + 1
    token <- tokens[at]
    switch(substr(token, 1, 1),
      "{" = {
        names <- character()
        values <- list()
        while (tokens[at + 1] != "}") {
          names[length(names) + 1] <- value()
          values[length(names)] <- list(value())
        }
        at <<- at + 1
        stats::setNames(values, names)
      },
      "[" = {
        values <- list()
        while (tokens[at + 1] != "]") values[length(values) + 1] <- list(value())
        at <<- at + 1
        .meson_simple(values)
      },
      '"' = if (grepl("\\", token, fixed = TRUE)) parse(text = token)[[1]] else substr(token, 2, nchar(token) - 1),
      t = TRUE, f = FALSE, n = NULL, as.numeric(token)
    )
  }
  value()
}

# Returns a vector for a list of single values of the same type. NULL becomes NA.
.meson_simple <- function(values) {
  if (!is.null(names(values)) || !all(lengths(values) <= 1)) return(values)
  given <- unique(vapply(Filter(Negate(is.null), values), typeof, ""))
  if (length(given) != 1 || given == "list") return(values)
  unlist(lapply(values, function(value) if (is.null(value)) NA else value))
}
