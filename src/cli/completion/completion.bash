# Completes sluice in bash. Each word is asked of sluice itself, which also knows the names in the cluster.
_sluice() {
  local typed=${COMP_LINE:0:COMP_POINT} line kept=
  local -a words
  # COMP_WORDS is no use: in bash, a key such as build:worker-1 is three words.
  read -ra words <<< "$typed"
  [[ $typed == *[[:space:]] ]] && words+=("")
  local last=${words[${#words[@]}-1]}
  # Bash replaces only what follows the colon.
  [[ $COMP_WORDBREAKS == *:* ]] && kept=${last%"${last##*:}"}
  COMPREPLY=()
  while IFS= read -r line; do
    # A line is a candidate and, behind a tab, its description. The last line is an order to kubectl.
    [[ $line == :* ]] || { line=${line%%$'\t'*}; COMPREPLY+=("${line#"$kept"}"); }
  done < <("${words[0]}" __complete "${words[@]:1}" 2>/dev/null)
}
complete -o default -F _sluice sluice
