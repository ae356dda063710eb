#compdef sluice
# Completes sluice in zsh. Each word is asked of sluice itself, which also knows the names in the cluster.
_sluice() {
  local line
  local -a found
  for line in "${(@f)$("${words[1]}" __complete "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
    # A line is a candidate and, behind a tab, its description. The last line is an order to kubectl.
    [[ $line == :* ]] || found+=("${${line//:/\\:}/$'\t'/:}")
  done
  if (( $#found )); then _describe sluice found; else _files; fi
}
# The file is read by compinit when it is in fpath, and by hand otherwise.
if [[ $funcstack[1] == _sluice ]]; then _sluice "$@"; else compdef _sluice sluice; fi
