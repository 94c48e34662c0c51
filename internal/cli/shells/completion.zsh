#compdef @PROGRAMS@
# Completion for highwater and Kafka's tools in zsh.

_highwater() {
  local binary=${${words[1]/#\~/$HOME}:h}/highwater # prefer the one next to the program
  [[ $words[1] == */* && -x $binary ]] || binary=highwater
  local -a found
  found=(${(f)"$($binary completion --words "${(@)words[1,CURRENT-1]}" "$PREFIX" 2>/dev/null)"})
  if (( $#found )); then
    found=("${(@)${(@)found%$'\t'}/$'\t'/:}")
    _describe highwater found
  else
    compset -P '-*='
    _files
  fi
}

if [[ $zsh_eval_context[-1] == loadautofunc ]]; then
  _highwater "$@"
else
  compdef _highwater @PROGRAMS@
fi
