#!/usr/bin/env bash
# cached.sh FOLDER RECIPE: runs the recipe in the emptied folder, unless the same recipe has run
# there to its end.
set -euo pipefail
folder=$1 recipe=$2
exec 9>"$folder.lock"
flock 9
if cmp --silent "$recipe" "$folder.recipe" && [ -d "$folder" ]; then exit; fi
rm -rf --one-file-system "$folder.recipe" "$folder"
mkdir "$folder"
cp "$recipe" "$folder.started"
env --chdir "$folder" bash "$folder.started"
mv "$folder.started" "$folder.recipe"
