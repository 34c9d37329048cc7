#!/bin/sh
# Runs a command with its own network, mounts and processes. No server is reachable from outside, and all end with the command.
exec unshare --net --uts --pid --fork --kill-child --mount-proc sh -euc '
hostname localhost
ip link set lo up
# Slurm resolves no address on a machine that has only the loopback one.
ip link add site type bridge
ip address add 10.87.0.1/24 dev site
ip link set site up
unset HTTP_PROXY HTTPS_PROXY ALL_PROXY http_proxy https_proxy all_proxy
# This shell stays, and collects the orphans.
PATH=$PATH:/usr/sbin MESON_TEST_ISOLATED=1 "$@" || exit' sh "$@"
