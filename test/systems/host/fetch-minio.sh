#!/usr/bin/env bash
# Puts MinIO's server and client into the current folder, for the stand-in of their image.
set -euo pipefail
micromamba create --yes --quiet --prefix "$PWD/conda" --channel conda-forge minio-server minio-client
cp --dereference conda/bin/{minio,mc} .
rm -r conda
