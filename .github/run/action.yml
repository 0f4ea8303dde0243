name: Run as root
description: Installs Rust and micromamba, runs a command as root, and keeps the logs of a failure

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
    # A job that times out counts as cancelled. The name of a stage may have a colon, which is not
    # allowed in the name of an uploaded file.
    - if: failure() || cancelled()
      id: logs
      shell: bash
      run: |
        sudo mkdir -p target/test-logs
        sudo tar -czf test-logs.tar.gz -C target test-logs || [ $? = 1 ]
        echo "name=logs-$GITHUB_JOB-$(uuidgen)" >> "$GITHUB_OUTPUT"
    - if: failure() || cancelled()
      uses: actions/upload-artifact@v4
      with:
        name: ${{ steps.logs.outputs.name }}
        path: test-logs.tar.gz
