mapfile -t -d '' words; set -- "${words[@]:1}"; eval "${words[0]}"
