# shellcheck shell=bash
# Completion for highwater and Kafka's tools in bash.

_highwater() {
  local binary=${1/#\~/$HOME} word
  binary=${binary%/*}/highwater # prefer the one next to the program
  [[ $1 == */* && -x $binary ]] || binary=highwater
  COMPREPLY=()
  while IFS=$'\t' read -r word _; do
    [ -z "$word" ] || COMPREPLY+=("$word")
  done <<<"$("$binary" completion --words "${COMP_WORDS[@]:0:COMP_CWORD}" "$2" 2>/dev/null)"
}

complete -o default -F _highwater @PROGRAMS@
