name: Validate a Ringward schema
description: Runs `ringward validate` on validation files, and marks what does not hold where it stands.
inputs:
  files:
    description: Validation files, one a line; patterns of the shell are understood, ** among them.
    required: true
  python:
    description: The command of a Python 3.14 or newer. By default the action sets up Python 3.14 for itself.
    default: ""
outputs:
  result:
    description: passed, failed (an assertion does not hold), or unusable (a file cannot be run).
    value: ${{ steps.validate.outputs.result }}
  assertions:
    description: How many assertions there are in all files.
    value: ${{ steps.validate.outputs.assertions }}
  held:
    description: How many of them hold.
    value: ${{ steps.validate.outputs.held }}
runs:
  using: composite
  steps:
    - id: python
      if: inputs.python == ''
      uses: actions/setup-python@v6
      with: {python-version: "3.14", update-environment: false}
    # The program is that of the same commit as this action: what stands after @ decides about both.
    - name: Install Ringward
      shell: bash
      run: "$GITHUB_ACTION_PATH/install"
      env:
        PYTHON: ${{ inputs.python || steps.python.outputs.python-path }}
    - name: Validate
      id: validate
      shell: bash
      run: "$GITHUB_ACTION_PATH/validate"
      env:
        FILES: ${{ inputs.files }}
