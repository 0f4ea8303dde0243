name: Run as root
description: Installs Rust and micromamba, and runs a command as root, which namespaces and mounts need

inputs:
  command:
    description: A line of bash
    required: true

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
    - shell: bash
      env:
        COMMAND: ${{ inputs.command }}
      run: |
        rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
        sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash -c "$COMMAND"
