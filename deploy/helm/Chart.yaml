apiVersion: v2
name: cairn
description: A distributed, PostgreSQL-compatible SQL database
# The release workflow replaces this by the version of the release.
version: 0.0.0
kubeVersion: ">=1.27.0-0"
