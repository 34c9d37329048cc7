#!/bin/sh
# Prints a file and the end of the secret. This is the copy for <label>.
echo "$(cat "$1")/${KEY##*-}"
