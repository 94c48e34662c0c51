# Completion for highwater and Kafka's tools in fish.

function __highwater_complete
    set -l words (commandline -opc)
    set -l prefix (commandline -ct)
    # Prefer the binary next to the program.
    set -l binary (string replace -r '^~' -- $HOME $words[1] | string replace -r '[^/]*$' highwater)
    command -q $binary; or set binary highwater
    set -l found
    command -q $binary; and set found ($binary completion --words $words "$prefix" 2>/dev/null)
    if set -q found[1]
        printf '%s\n' $found
    else
        set -l parts (string match -r '^(-[^=]*=|)(.*)' -- "$prefix") # --option=path
        printf '%s\n' "$parts[2]"(__fish_complete_path "$parts[3]")
    end
end

for program in @PROGRAMS@
    complete -c $program -e
    complete -c $program -f -a '(__highwater_complete)'
end
