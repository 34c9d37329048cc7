name: xtask
description: Runs a command of `cargo xtask` as root, with cached dependencies.

inputs:
  command:
    description: The command, such as `test`. Each one has a cache of its own.
    required: true
  arguments:
    description: Its arguments.
    default: ""

runs:
  using: composite
  steps:
    - uses: dtolnay/rust-toolchain@1.100.1
      with:
        components: clippy, rustfmt
    - uses: actions/setup-node@v6
      with:
        node-version-file: web/package.json
    - uses: mamba-org/setup-micromamba@v3
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.command }}
        cache-directories: .meson/releases
        cache-on-failure: true
    # Root installs packages, starts Kubernetes and switches users.
    - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask ${{ inputs.command }} ${{ inputs.arguments }}
      shell: bash
    # The cache is cleaned and saved without root.
    - if: always()
      run: |
        sudo mkdir -p target .meson/releases
        sudo chown -R "$(id -u)" target .meson/releases "$HOME/.cargo"
      shell: bash
